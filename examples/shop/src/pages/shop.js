// The box office: the basket, the account and its orders.

import { byId, euros, html, keepFresh, newId, orderList, report, request, seatLines, shows } from "./common.js";
import * as hall from "./hall.js";

const HOLD_SECONDS = 600;
const CARDS = { good: "Test card: good", slow: "Test card: slow", declined: "Test card: declined" };

const api = (method, path, body) => request(localStorage.token, method, path, body);
const refreshOrders = orderList((query) => api("GET", `orders${query}`), actions);
const awaited = new Set();

/** Runs what a button does, and shows the outcome. */
async function act(button, action) {
  button.disabled = true;
  report();
  await action().finally(refresh).catch(report);
  button.disabled = false;
  showBasket();
}

/** Shows an order's outcome as soon as the server has it. */
async function awaitOutcome(id) {
  if (awaited.has(id)) return;
  awaited.add(id);
  await api("GET", `orders/${id}/outcome`).finally(() => awaited.delete(id));
  await refresh();
}

function actions(id, step, placed) {
  if (step === "Holding" || step === "Charging") awaitOutcome(id).catch(() => {}); // `keepFresh` catches up
  const button = (className, text, action) => html("button", { className, onclick: ({ target }) => act(target, action) }, text);
  const cancel = button("link cancel", "Cancel", () => api("DELETE", `orders/${id}`));
  if (step === "Charging") return html("p", { className: "row" }, cancel);
  if (step !== "Unpaid" && step !== "Declined") return [];
  const until = new Date(1000 * (placed.secs_since_epoch + HOLD_SECONDS)).toLocaleTimeString("en-GB", { timeStyle: "short" });
  const card = html("select", { ariaLabel: "Card" }, Object.entries(CARDS).map(([value, text]) => html("option", { value }, text)));
  const pay = button("pay", "Pay", () => api("PUT", `orders/${id}/payments/${newId()}`, card.value));
  return [html("p", {}, `Yours until ${until}.`), html("p", { className: "row" }, card, pay, cancel)];
}

function showBasket() {
  const cents = Object.entries(hall.chosen).reduce((sum, [show, seats]) => sum + shows[show].cents * seats.length, 0);
  const total = html("p", { className: "row total" }, "Total", html("b", {}, euros(cents)));
  const hint = html("p", { className: "muted" }, "Choose up to 8 seats, in one show or in several. You get all of them, or none.");
  byId("chosen").replaceChildren(...(cents ? [...seatLines(hall.chosen), total] : [hint]));
  byId("hold").disabled = !cents;
}

function showAccount(profile) {
  byId("name").textContent = profile?.name ?? "";
  byId("account").hidden = byId("mine").hidden = !profile;
  byId("sign-up").hidden = byId("sign-up").disabled = Boolean(profile);
}

async function refresh() {
  if (!localStorage.token) return showAccount(null);
  try {
    if (byId("account").hidden) showAccount(await api("GET", "me"));
    await refreshOrders();
  } catch (error) {
    if (error.status !== 401) throw error;
    delete localStorage.token;
    showAccount(null);
  }
}

byId("basket").onsubmit = (event) => {
  event.preventDefault();
  const seats = hall.chosen;
  act(byId("hold"), async () => {
    localStorage.token ??= await api("POST", "customers", Object.fromEntries(new FormData(event.target)));
    await api("PUT", `orders/${newId()}`, seats);
    event.target.reset();
    hall.choose({});
  });
};

byId("erase").onclick = ({ target }) => {
  if (confirm("Erase your name and address? You will no longer see your orders.")) act(target, () => api("DELETE", "me"));
};

hall.start(showBasket);
keepFresh(60, refresh); // for what nobody waits for: an expiry, or a late refund

// What the box office and the admin page share: requests, elements, and the list of orders.

export const byId = (id) => document.getElementById(id);
export const euros = (cents) => (cents / 100).toLocaleString("en", { style: "currency", currency: "EUR" });
export const seatName = (seat) => "ABCDEFGH"[Math.floor(seat / 12)] + ((seat % 12) + 1);
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** `crypto.randomUUID` is missing on plain HTTP. The server also takes 32 hex digits. */
export const newId = () => [...crypto.getRandomValues(new Uint8Array(16))].map((it) => it.toString(16).padStart(2, "0")).join("");

/** Makes an element. Texts stay texts. */
export function html(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children.flat());
  return element;
}

export function report(error) {
  byId("problem").textContent = error?.message ?? "";
}

/** Repeats a GET or a PUT while the server fails, as these are safe to repeat. */
export async function request(token, method, path, body) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  for (let attempt = 1; ; attempt++) {
    const response = await fetch(`api/${path}`, { method, headers, body: JSON.stringify(body) }).catch(() => null);
    if (response?.ok) return response.json();
    const status = response?.status ?? 503;
    if (status < 500 || attempt === 5 || !["GET", "PUT"].includes(method)) {
      throw Object.assign(new Error((await response?.text()) ?? "The shop can't be reached."), { status });
    }
    await pause(500 * attempt);
  }
}

export const shows = await request("", "GET", "shows");

/** One line for each show, as in "Swan Lake: C4, C5". */
export function seatLines(seats) {
  return Object.entries(seats).map(([show, numbers]) =>
    html("p", {}, html("b", {}, shows[show].title), " ", numbers.map(seatName).join(", ")));
}

const STEPS = { Unpaid: "Held", Charging: "Paying…", Declined: "Card declined", SeatsTaken: "Seats were taken" };
const MONEY = { Refunding: "Refund under way", Refunded: "Refunded", Owed: "Refund owed" };

function orderItem(order, actions) {
  const step = typeof order.step === "string" ? order.step : "Holding";
  const placed = new Date(1000 * order.placed.secs_since_epoch).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" });
  const refunds = Object.values(order.payments).flatMap((it) => MONEY[it] ?? []);
  return html("li", {},
    html("p", { className: "row" }, html("span", { className: `badge ${step}` }, [STEPS[step] ?? step, ...refunds].join(" · ")), html("b", {}, euros(order.cents))),
    seatLines(order.seats),
    html("small", {}, `${placed} · ${order.id.slice(0, 8)}`),
    actions(order.id, step, order.placed));
}

/** Shows the pages of a list of orders. Returns the function that reads the current page again. */
export function orderList(read, actions = () => []) {
  let [cursors, shown, latest] = [[], "", 0];
  function pageButton(text, to) {
    const onclick = () => ((cursors = to), refresh().catch(report));
    return html("button", { className: "link", onclick }, text);
  }
  async function refresh() {
    const turn = ++latest;
    const page = await read(cursors.length ? `?after=${cursors.at(-1)}` : "");
    if (turn !== latest || shown === JSON.stringify(page)) return;
    shown = JSON.stringify(page);
    const items = page.rows.map((row) => orderItem(row, actions));
    byId("orders").replaceChildren(...(items.length ? items : [html("li", { className: "muted" }, "No orders yet.")]));
    byId("paging").replaceChildren(
      cursors.length ? pageButton("Newer", cursors.slice(0, -1)) : "",
      page.next ? pageButton("Older", [...cursors, page.next]) : "");
  }
  return refresh;
}

/** Runs `refresh` at this interval while the tab is visible, and shows its error while it lasts. */
export async function keepFresh(seconds, refresh) {
  for (let failed = false; ; await pause(1000 * (failed ? 1 : seconds))) {
    while (document.hidden) await pause(1000);
    const error = await refresh().then(() => null, (error) => error);
    if (error || failed) report(error);
    failed = error !== null;
  }
}

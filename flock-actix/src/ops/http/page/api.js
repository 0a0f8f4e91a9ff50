// Requests to the nest that serves the page.

import { byId, html, show, visible } from "./dom.js";

// Built from `origin`, because `fetch` rejects addresses that contain a user name.
export const address = (path) => new URL(`api/${path}`, location.origin + location.pathname);

/** If the nest or a proxy has replied, the error has the `status` of that reply. */
export async function request(path, options = {}) {
  const response = await fetch(address(path), { signal: AbortSignal.timeout(options.body ? 15000 : 5000), ...options });
  if (response.ok) return response.json();
  const { error } = await response.json().catch(() => ({ error: `status ${response.status}` }));
  throw Object.assign(new Error(error), { status: response.status });
}

/**
 * While the browser asks for a password, it hides the status 401, and requests time out.
 * A request without the token isn't held up, which tells this from a lost connection.
 */
export async function isTokenWrong(error) {
  if (error.name !== "TimeoutError") return error.status === 401;
  const status = (credentials) => request("config", { credentials, signal: AbortSignal.timeout(2000) }).then(() => 200, (it) => it.status);
  const [without, withToken] = await Promise.all(["omit", "same-origin"].map(status));
  return without === 401 && withToken !== 200;
}

/** After any other error, the nest may have carried the request out. */
export const isRefusal = (error) => error.status < 500;

function outcome({ deleted_reminders: names, changed, done }) {
  if (changed !== undefined) return `${changed} changed${done ? "" : " so far, and the nest goes on"}`;
  if (!done) return "begun, and the nest goes on";
  return names?.length ? `done; deleted reminders: ${names.join(", ")}` : "done";
}

function notify(kind, text) {
  const close = html("button", { onclick: () => show(byId("notice")), "aria-label": "Close" }, "×");
  show(byId("notice"), html("p", { class: kind }, close, text));
}

/** These buttons take the place of their opposites, and keep the focus. */
const OPPOSITES = { Undrain: "Drain", "Resume jobs": "Pause jobs" };

/** A button that asks for confirmation, carries out an action, and shows the result. */
export function actionButton(label, name, consequence, body = { name }, text = label) {
  const title = `${label} ${name}`.trim();
  async function onclick() {
    if (!confirm(visible(`${title}? ${consequence}`))) return;
    notify("", `${title}…`);
    const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
    try {
      notify("good", `✓ ${title}: ${outcome(await request(label.toLowerCase().replace(" ", "-"), options))}`);
    } catch (error) {
      if (isRefusal(error)) notify("bad", `✕ ${title} was refused: ${error.message}`);
      else notify("warn", `◐ ${title} may have taken effect (${error.status ? error.message : "no reply"}). Check before you repeat it.`);
    }
  }
  return html("button", { onclick, "aria-label": title, "data-key": (OPPOSITES[label] ?? label) + JSON.stringify(body) }, text);
}

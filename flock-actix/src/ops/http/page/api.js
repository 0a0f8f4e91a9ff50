// Requests to the nest that serves the page.

import { byId, html, show, visible } from "./dom.js";

// Built from `origin`, because `fetch` rejects addresses that contain a user name.
export const address = (path) => new URL(`api/${path}`, location.origin + location.pathname);

export async function request(path, options = {}) {
  const response = await fetch(address(path), { signal: AbortSignal.timeout(options.body ? 15000 : 5000), ...options });
  if (response.ok) return response.json();
  const { error } = await response.json().catch(() => ({ error: `status ${response.status}` }));
  throw new Error(error);
}

function outcome({ deleted_reminders: names, changed, done }) {
  if (changed !== undefined) return `${changed} changed${done ? "" : " so far, and the nest goes on"}`;
  if (!done) return "begun, and the nest goes on";
  return names?.length ? `done; deleted reminders: ${names.join(", ")}` : "done";
}

/** These buttons take the place of their opposites, and keep the focus. */
const OPPOSITES = { Undrain: "Drain", "Resume jobs": "Pause jobs" };

/** A button that asks for confirmation, carries out an action, and shows the result. */
export function actionButton(label, name, consequence, body = { name }, text = label) {
  const title = `${label} ${name}`.trim();
  async function onclick() {
    if (!confirm(visible(`${title}? ${consequence}`))) return;
    show(byId("notice"), `${title}…`);
    const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
    const result = await request(label.toLowerCase().replace(" ", "-"), options).then(outcome, (error) => error.message);
    show(byId("notice"), `${title}: ${result}`);
  }
  return html("button", { onclick, "aria-label": title, "data-key": (OPPOSITES[label] ?? label) + JSON.stringify(body) }, text);
}

// The numbers of birds in the store. They are fetched on the side, so that the overview never waits for the store.

import { request } from "./api.js";
import { html } from "./dom.js";
import { link, number } from "./format.js";

let last = { species: [], counting: true };
let pending;

export function refreshSleepers() {
  pending ??= request("stored")
    .catch((error) => ({ species: [], error: error.message }))
    .then((counts) => ([last, pending] = [counts, null]));
}

/** A link to the sleeping birds of these species, with their number. */
export function sleepersLink(species, filter = {}) {
  const stored = ({ name }) => last.species.find((it) => it.name === name)?.asleep ?? 0;
  const count = number(species.reduce((sum, it) => sum + (it.birds.asleep ?? 0) + stored(it), 0));
  const shown = (text, title) => link("birds", { ...filter, state: "asleep" }, html("span", { title }, text));
  if (!species.some((it) => it.durable)) return shown(count, "");
  if (last.error) return shown("?", last.error);
  if (last.counting) return shown("…", "The nest is counting them.");
  return shown(count, `Counted at ${new Date(last.time_ms).toLocaleTimeString("en-GB")}`);
}

// The table of species. Below each species are the messages that its birds get.

import { byId, html, remark, show, table } from "./dom.js";
import { duration, link, number } from "./format.js";
import { sleepersLink } from "./sleepers.js";

/** The overview shows this many messages of a species: those that are slow or fail, and then the busiest. */
const MAX_MESSAGES = 4;

/** A run of this many seconds is slow, as in `flockctl status`. */
const SLOW_RUN = 0.1;

const isSlow = (calls) => calls.longest_handler_seconds >= SLOW_RUN;
const meanRun = ({ handled, handler_seconds }) => (handled && handler_seconds ? handler_seconds / handled : null);

const failures = (calls) => Object.values(calls.failures).reduce((sum, count) => sum + count, 0);

function failed(calls) {
  const causes = Object.entries(calls.failures).sort(([, a], [, b]) => b - a);
  const title = causes.map(([cause, count]) => `${cause}: ${number(count)}`).join(", ");
  const cause = causes.length > 0 && !calls.messages && html("small", {}, causes[0][0] + (causes.length > 1 ? ", …" : ""));
  return [html("span", { title }, number(failures(calls))), cause];
}

function birds({ name, birds, failing }) {
  const trouble = (state) =>
    birds[state] && html("small", {}, link("birds", { species: name, state }, html("span", { class: "bad" }, `${number(birds[state])} ${state}`)));
  const work = failing > 0 && html("small", {}, link("failing", {}, html("span", { class: "bad" }, `${number(failing)} with failing work`)));
  return [number(birds.running ?? 0), trouble("grounded"), trouble("retrying"), work];
}

function title(row) {
  if (row.more) return link("species", {}, `${row.more} more`);
  return row.messages ? [link("birds", { species: row.name }, row.renamed_to ? `${row.renamed_to} (${row.name})` : row.name), row.durable && html("span", { class: "muted" }, " durable")] : row.name;
}

const ofSpecies = (cell) => (row) => row.messages && cell(row);
const ofCalls = (cell) => (row) => !row.more && cell(row);

const COLUMNS = [
  ["Species, message", title],
  ["Running", ofSpecies(birds), "number"],
  ["Asleep", ofSpecies((it) => sleepersLink([it], { species: it.name })), "number"],
  ["Restarts", ofSpecies((it) => number(it.restarts)), "number"],
  ["Calls/s", ofCalls((it) => number(it.calls_per_second)), "number"],
  ["Failed/s", ofCalls((it) => html("span", { class: it.failures_per_second ? "bad" : "" }, number(it.failures_per_second))), "number"],
  ["p99", ofCalls((it) => duration(it.p99_seconds)), "number"],
  ["Mean run", ofCalls((calls) => duration(meanRun(calls))), "number"],
  ["Longest run", ofCalls((calls) => html("span", { class: isSlow(calls) ? "bad" : "" }, duration(calls.longest_handler_seconds || null))), "number"],
  ["Handled", ofCalls((it) => number(it.handled)), "number"],
  ["Calls", ofCalls((it) => number(it.calls)), "number"],
  ["Failed", ofCalls(failed), "number"],
];

function rows(species, most) {
  const ranked = species.messages.toSorted((a, b) => isSlow(b) - isSlow(a) || (failures(b) > 0) - (failures(a) > 0) || Math.max(b.calls, b.handled) - Math.max(a.calls, a.handled));
  const shown = species.messages.filter((message) => ranked.indexOf(message) < most);
  const more = species.messages.length - shown.length;
  return [species, ...shown, ...(more ? [{ more }] : [])];
}

export function showSpecies(id, all, most = MAX_MESSAGES) {
  const content = table(COLUMNS, all.flatMap((species) => rows(species, most)), (row) => (row.messages ? "" : "message"));
  show(byId(id), all.length ? content : remark("No nest has a species."));
}

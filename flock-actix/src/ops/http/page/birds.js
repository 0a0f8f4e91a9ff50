// The search for birds, and the view of one bird. The page's address holds the search.

import { actionButton, request } from "./api.js";
import { byId, facts, html, remark, show, table } from "./dom.js";
import { eventItem } from "./events.js";
import { birdLink, counted, link, nestLink, number, state } from "./format.js";
import { jobsOf } from "./jobs.js";
import { storedParts } from "./stored.js";

const STATES = ["running", "asleep", "stopped", "hatching", "retrying", "ending", "pending", "grounded", "unplaced", "unknown"];

/** A search goes through all names, so its result is refreshed less often than other figures. */
const REFRESH_MS = 5000;

const PAGE = 50;

const form = byId("search");
let last;

form.addEventListener("input", () => {
  const filled = [...new FormData(form)].filter(([, value]) => value);
  location.replace(`#birds?${new URLSearchParams(filled)}`);
});

export function showFilters({ cluster, nests }, parameters) {
  const choices = { species: cluster.species, nest: nests.map((nest) => nest.name), state: STATES };
  for (const field of form.elements) {
    const chosen = parameters.get(field.name) ?? "";
    if (field.name in choices) {
      const values = [...new Set(["", ...choices[field.name], chosen])];
      show(field, values.map((value) => html("option", { value }, value || "all")));
    }
    if (field.value !== chosen) field.value = chosen;
  }
}

/** One request searches only a part of a large store, so this goes on until the page is full. */
async function search(parameters, hasStore) {
  const [hash, begun] = [location.hash, Date.now()];
  // Trimmed here and not in the field, where a space may be the middle of a name that is being typed.
  const name = parameters.get("name")?.trim() ?? "";
  const read = (more) => request(`birds?${new URLSearchParams({ ...Object.fromEntries(parameters), name, ...(hasStore && { stored: true }), ...more })}`);
  const found = await read({});
  const isShort = () => found.next && found.birds.length < Math.min(PAGE, parameters.get("limit") ?? PAGE);
  while (isShort() && !found.store_error && hash === location.hash) {
    if (last.isNew) show(byId("found"), remark(`Searching the store: ${found.birds.length} found up to ${found.next}…`));
    const { birds, next, store_error } = await read({ after: found.next, limit: PAGE - found.birds.length });
    Object.assign(found, { birds: [...found.birds, ...birds], next, store_error });
    if (!next && !store_error && !parameters.get("after")) Object.assign(found, { total: found.birds.length, total_is_partial: false });
  }
  last.due = isShort() ? 0 : Date.now() + Math.max(REFRESH_MS, 9 * (Date.now() - begun));
  return { ...found, total: Math.max(found.total, found.birds.length) };
}

export async function searchView(parameters, hasStore) {
  const path = `birds?${parameters}`;
  // Only one search runs at a time. Searches that further typing has outdated are skipped.
  const hash = location.hash;
  await last?.found.catch(() => {});
  if (hash !== location.hash) return [];
  if (last?.path !== path || Date.now() > last.due) {
    last = { path, isNew: last?.path !== path, due: Date.now() + REFRESH_MS, found: search(parameters, hasStore) };
  }
  const { total, total_is_partial, birds, next, store_error } = await last.found;
  const columns = [
    ["Bird", (it) => birdLink(it.name)],
    ["Species", (it) => it.species ?? "unknown"],
    ["Nest", (it) => (it.nest ? nestLink(it.nest) : "–")],
    ["State", (it) => state(it.state)],
  ];
  const page = (after, text) => link("birds", { ...Object.fromEntries(parameters), after }, text, { "data-key": text });
  const pages = [parameters.get("after") && page("", "First page"), next && page(next, "Next page")];
  const count = html("p", { role: "status" }, `${total_is_partial ? "At least " : ""}${counted(total, "bird")}`);
  return [
    html("div", { class: "heading" }, count, html("p", {}, pages)),
    birds.length > 0 && table(columns, birds),
    store_error && remark(`Durable birds that sleep are missing: ${store_error}.`),
  ];
}

function consequenceOfStop({ durable, reminders, reminders_complete }) {
  const state = durable ? "its state stays in the store" : "its state in memory is lost";
  const names = reminders_complete && reminders.length ? `: ${reminders.map((it) => it.name).join(", ")}` : "";
  return `The bird ends, and ${state}. All its reminders are deleted${names}.`;
}

export async function birdView(name, config) {
  const bird = await request(`bird?${new URLSearchParams({ name })}`);
  const instances = bird.instances.flatMap((it) => [
    ["Runs on", nestLink(it.nest)],
    ["Queued messages", number(it.queued)],
    ["Followers", typeof it.followers === "number" && number(it.followers)],
    ["Restarts on this nest", number(it.restarts)],
    ["Last restart", it.last_restart],
    ["Fence", it.fence],
  ]);
  const pairs = [
    ["State", state(bird.state)],
    ["Waits for", bird.waits_for.join("; ")],
    ["Last crash", bird.grounded],
    ["Species", bird.species ?? "unknown"],
    ["Needs labels", bird.labels.join(", ")],
    ...bird.reminders.map((it) => ["Reminder", `${it.name}, ${new Date(it.due_ms).toLocaleString()}`]),
    ["Reminders", !bird.reminders_complete && "Those in the store can't be read at the moment."],
    ["Belongs on", bird.nest && bird.nest !== bird.instances[0]?.nest && nestLink(bird.nest)],
    ...instances,
  ];
  const actions = [
    bird.state === "grounded" && actionButton("Revive", name, "The bird hatches again."),
    bird.stored && bird.state === "running" && actionButton("Restart", name, "The bird hatches again from the store, and keeps its reminders and jobs."),
    bird.state !== "stopped" && actionButton("Stop", name, consequenceOfStop(bird)),
  ];
  return [
    html("div", { class: "heading" }, html("h2", {}, name), html("span", {}, !config.read_only && actions)),
    facts(pairs.filter(([, value]) => value)),
    ...(bird.stored?.jobs.length ? jobsOf(name, bird.stored.jobs, config.read_only) : []),
    ...storedParts(bird),
    html("h2", {}, "Last events"),
    bird.events.length ? html("ol", { class: "events" }, bird.events.reverse().map(eventItem)) : remark("No recent events."),
  ];
}

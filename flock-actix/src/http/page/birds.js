// The search for birds, and the view of one bird. The page's address holds the search.

import { actionButton, request } from "./api.js";
import { byId, facts, html, remark, show, table } from "./dom.js";
import { eventItem } from "./events.js";
import { birdLink, link, nestLink, number, state } from "./format.js";
import { storedParts } from "./stored.js";

const STATES = ["running", "asleep", "hatching", "retrying", "ending", "pending", "grounded", "unplaced", "unknown"];

/** A search goes through all names, so its result is refreshed less often than other figures. */
const REFRESH_MS = 5000;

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

export async function searchView(parameters, hasStore) {
  const path = `birds?${parameters}`;
  // Only one search runs at a time. Searches that further typing has outdated are skipped.
  const hash = location.hash;
  await last?.found.catch(() => {});
  if (hash !== location.hash) return [];
  if (last?.path !== path || Date.now() > last.time + REFRESH_MS) last = { path, time: Date.now(), found: request(path) };
  const { total, birds, next } = await last.found;
  const columns = [
    ["Bird", (it) => birdLink(it.name)],
    ["Species", (it) => it.species ?? "unknown"],
    ["Nest", (it) => nestLink(it.nest)],
    ["State", (it) => state(it.state)],
  ];
  const page = (after, text) => link("birds", { ...Object.fromEntries(parameters), after }, text);
  const pages = [parameters.get("after") && page("", "First page"), next && page(next, "Next page")];
  const count = html("p", { role: "status" }, `${number(total)} ${total === 1 ? "bird" : "birds"}`);
  const name = parameters.get("name");
  const mayBeStored = hasStore && name && !birds.some((it) => it.name === name);
  return [
    html("div", { class: "heading" }, count, html("p", {}, pages)),
    birds.length > 0 && table(columns, birds),
    mayBeStored && remark(["Durable birds that sleep aren't listed. Look in the store for ", birdLink(name), "."]),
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
    bird.state !== "stopped" && actionButton("Stop", name, consequenceOfStop(bird)),
  ];
  return [
    html("div", { class: "heading" }, html("h2", {}, name), html("span", {}, !config.read_only && actions)),
    facts(pairs.filter(([, value]) => value)),
    ...storedParts(bird),
    html("h2", {}, "Last events"),
    bird.events.length ? html("ol", { class: "events" }, bird.events.reverse().map(eventItem)) : remark("No recent events."),
  ];
}

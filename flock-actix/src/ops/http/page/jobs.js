// The types of job, with their busiest keys, and the jobs of one bird.

import { actionButton, request } from "./api.js";
import { html, remark, table } from "./dom.js";
import { birdLink, duration, number, whole } from "./format.js";

const age = (since) => duration(Math.max(1, Math.round((Date.now() - since) / 1000)));

const oldest = (it) => (it ? [age(it.since_ms), html("small", {}, whole(birdLink(it.bird)))] : "–");

function jobTable(columns, rows) {
  const element = table(columns, rows);
  element.classList.add("jobs");
  return element;
}

function pauseButton({ name, paused }) {
  return paused
    ? actionButton("Resume jobs", name, "Its jobs begin again.", { name }, "Resume")
    : actionButton("Pause jobs", name, "No attempt begins until you resume it. Those that run go on.", { name }, "Pause");
}

const TYPES = [
  ["Type", (it) => whole(it.name, it.paused && html("small", {}, "paused"))],
  ["Running", (it) => number(it.running), "number"],
  ["Waiting", (it) => number(it.waiting), "number"],
  ["Put off", (it) => number(it.put_off), "number"],
  ["Retrying", (it) => number(it.retrying), "number"],
  ["Given up", (it) => number(it.given_up), "number"],
  ["Runs longest", (it) => oldest(it.oldest_running)],
  ["Waits longest", (it) => oldest(it.oldest_waiting)],
];

const ERRORS = [
  ["Type", (it) => whole(it.name)],
  ["When", (it) => whole(`${age(it.last_error.time_ms)} ago`)],
  ["Last error", (it) => it.last_error.text, "error"],
];

const KEYS = [
  ["Type", (it) => whole(it.type)],
  ["Key", (it) => whole(it.key)],
  ["Running", (it) => number(it.running), "number"],
  ["Waiting", (it) => number(it.waiting), "number"],
];

export async function jobsView({ read_only }) {
  const { types, silent } = await request("jobs");
  const keys = types.flatMap(({ name, keys }) => keys.map((it) => ({ ...it, type: name })));
  const failing = types.filter((it) => it.last_error);
  return [
    html("h2", {}, "Jobs"),
    types.length ? jobTable(read_only ? TYPES : [...TYPES, ["Actions", pauseButton]], types) : remark("No nest has a type of job."),
    failing.length > 0 && html("h2", {}, "Errors since the last success"),
    failing.length > 0 && jobTable(ERRORS, failing),
    keys.length > 0 && html("h2", {}, "Busiest keys"),
    keys.length > 0 && jobTable(KEYS, keys),
    silent.length > 0 && remark(`The jobs of these nests are missing: ${silent.join(", ")}.`),
    remark("Jobs that wait, are put off or retry are counted every 5 s, and estimated if there are many. Those that have given up are counted since each nest began."),
  ];
}

function state({ stage, time_ms: time }) {
  if (stage === "running" || stage === "waiting") return `${stage} for ${age(time)}`;
  const seconds = Math.ceil((time - Date.now()) / 1000);
  return stage === "parked" || seconds <= 0 ? stage : `${stage}, goes on in ${duration(seconds)}`;
}

/** The table of a bird's jobs. */
export function jobsOf(bird, jobs, read_only) {
  const buttons = ({ name, id, stage }) => [
    stage === "running" &&
      actionButton("Restart", `job ${name} of ${bird}`, "Its attempt is dropped, and the next begins.", { name: bird, job: id }),
    actionButton("Drop", `job ${name} of ${bird}`, "It gets no further attempt, and its bird is told.", { bird, kind: "job", work: id }),
  ];
  const columns = [
    ["Job", (it) => whole(it.name, html("small", {}, it.type))],
    ["Key", (it) => whole(it.limit_key ?? "–")],
    ["State", state],
    ["Attempts", (it) => number(it.attempts), "number"],
    ["Last error", (it) => it.error ?? "", "error"],
  ];
  return [html("h2", {}, "Jobs"), jobTable(read_only ? columns : [...columns, ["Actions", buttons]], jobs)];
}

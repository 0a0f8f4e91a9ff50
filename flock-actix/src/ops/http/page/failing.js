// The list of work that fails: jobs, reminders, outbox messages, returns and rows of the inbox.

import { actionButton, request } from "./api.js";
import { html, remark, table } from "./dom.js";
import { birdLink, duration, number, whole } from "./format.js";

const DROPS = {
  job: "It gets no further attempt, and its bird is told. A result that the bird hasn't taken is lost.",
  reminder: "This firing is skipped.",
  message: "It returns to its sender, or is lost if it never gives up.",
  return: "The sender never gets the message back.",
  inbox: "The row is removed, and the bird's later rows go on.",
};

const BEFORE_NAME = { message: "message to", return: "return from", inbox: "inbox row" };

const title = (kind, name) => `${BEFORE_NAME[kind] ?? kind} ${name}`;

function next({ next_attempt_ms: time, waits_for }) {
  if (time === null) return `waits for ${waits_for}`;
  const seconds = Math.ceil((time - Date.now()) / 1000);
  return html("span", { title: new Date(time).toLocaleString() }, seconds > 0 ? `in ${duration(seconds)}` : "now");
}

function buttons({ bird, kind, name, id, can_retry, can_drop }) {
  const what = `${title(kind, name)} of ${bird}`;
  // A row of the inbox may have a name that no bird can have.
  const body = kind === "inbox" ? { kind, work: id } : { bird, kind, work: id };
  return [can_retry && actionButton("Retry", what, "It is tried now.", body), can_drop && actionButton("Drop", what, DROPS[kind], body)];
}

const COLUMNS = [
  ["Bird", (it) => whole(birdLink(it.bird))],
  ["Work", (it) => whole(title(it.kind, it.name), it.kind !== "inbox" && html("small", {}, it.type), it.limit_key && html("small", {}, `limit key ${it.limit_key}`))],
  ["Age", (it) => duration(Math.max(1, Math.round((Date.now() - it.since_ms) / 1000))), "number"],
  ["Attempts", (it) => number(it.attempts), "number"],
  ["Last error", (it) => it.error, "error"],
  ["Next attempt", next],
];

export async function failingView({ read_only }) {
  const { species, work, more, silent } = await request("failing");
  const counts = species.map(({ name, birds }) => `${number(birds)} ${name}`).join(", ");
  const all = work.length > 0 && !read_only && actionButton("Retry", "all failing work", "All of it is tried now.", { all: true }, "Retry all");
  return [
    html("div", { class: "heading" }, html("h2", {}, "Failing work"), html("span", {}, all)),
    counts && html("p", {}, `Birds with failing jobs, reminders or returns: ${counts}.`),
    work.length ? table(read_only ? COLUMNS : [...COLUMNS, ["Actions", buttons]], work) : remark("No job, reminder, message or row of the inbox fails."),
    more && remark("This is only a part of the work that fails."),
    silent.length > 0 && remark(`The share of these nests is missing: ${silent.join(", ")}.`),
    remark("The nests search the store every 5 s, and less often if very many birds wait."),
  ];
}

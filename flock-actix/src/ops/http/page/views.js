// The list of the flock's views, with a row for each version.

import { actionButton, request } from "./api.js";
import { html, remark, table } from "./dom.js";
import { birdLink, link, number, state, whole } from "./format.js";

function progress({ name, state, missing, birds }) {
  if (missing === null) return ["filling", "unknown"].includes(state) ? "counting…" : "–";
  if (birds === null) return number(missing);
  const bar = missing > 0 && html("progress", { max: birds, value: birds - missing, "aria-label": `Birds in ${name}` });
  return [`${number(missing)} of ${number(birds)}`, bar];
}

function failures({ failing, first_failure: first }) {
  if (!first) return number(failing);
  return [html("span", { class: "bad" }, number(failing)), html("small", {}, birdLink(first.bird), `: ${first.error}`)];
}

function removeButton({ name }, all) {
  const force = all.some((it) => it.name === name && it.in_use);
  const refill = force ? "A nest still has it and fills it again. Until then, its queries fail." : "A nest that has it later fills it again.";
  return actionButton("Remove view", name, `The rows of all its versions are removed. ${refill}`, { name, force }, "Remove");
}

const COLUMNS = [
  ["View", (it) => whole(html("b", {}, it.name), html("small", { title: it.version }, `version ${it.version.slice(0, 8)}`))],
  ["Species", (it) => whole(link("birds", { species: it.species }, it.species))],
  ["State", (it) => state(it.state)],
  ["Missing birds", progress],
  ["On a nest", (it) => (it.in_use ? "yes" : "no")],
  ["In SQL", (it) => (it.in_sql ? "yes" : "no")],
  ["Failing birds", failures, "error"],
];

export async function viewList({ read_only }) {
  const all = await request("views");
  const columns = read_only ? COLUMNS : [...COLUMNS, ["Action", (it) => removeButton(it, all)]];
  return [
    html("h2", {}, "Views"),
    all.length ? table(columns, all) : remark("The flock has no views."),
    all.some((it) => it.state !== "complete") && remark("While birds are missing, only queries that accept a part succeed. A version is filled while a nest has it."),
  ];
}

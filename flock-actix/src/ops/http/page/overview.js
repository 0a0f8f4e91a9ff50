// The totals, the table of nests, the store, the busiest birds, those that transactions wait for, and the moves.

import { actionButton } from "./api.js";
import { byId, html, remark, show, table } from "./dom.js";
import { birdLink, counted, duration, link, nestLink, number, percent, size, state } from "./format.js";
import { showRing } from "./ring.js";
import { sleepersLink } from "./sleepers.js";
import { showSpecies } from "./species.js";

/** The figures of feeds, which only a flock that uses them shows. */
function feedFigures(nests) {
  const isUsed = nests.some(({ figures }) => figures?.followers || figures?.events_per_second);
  return isUsed ? [["Followers", "followers"], ["Sockets", "sockets"], ["Events/s", "events_per_second"]] : [];
}

export function showOverview(flock) {
  showRing(flock);
  showTotals(flock);
  showSpecies("species", flock.species);
  showNests(flock);
  showStore(flock.nests.filter((nest) => !nest.stale && nest.figures.store), flock.isOutdated);
  showBusiest(flock.cluster.busiest.slice(0, 5));
  showWaits(flock.cluster.waited_for.slice(0, 5));
  showMoves(flock.moves);
}

function showTotals({ nests, species, isOutdated }) {
  const sum = (of) => nests.reduce((all, nest) => all + (nest.stale ? 0 : (of(nest.figures) ?? 0)), 0);
  const birds = (state) => {
    const count = sum((it) => it.birds[state]);
    return count ? link("birds", { state }, html("span", { class: "bad" }, number(count))) : "0";
  };
  const totals = [
    ["Nests up", `${isOutdated ? "?" : nests.filter((nest) => nest.state === "up").length} of ${nests.length}`],
    ["Birds running", (nests.some((nest) => nest.stale && nest.birds) ? "≥ " : "") + number(sum((it) => it.birds.running))],
    ["Calls/s", number(sum((it) => it.calls_per_second))],
    ["Failed calls/s", number(sum((it) => it.failures_per_second))],
    ["Can't hatch", birds("retrying")],
    ["Grounded", birds("grounded")],
  ];
  const [idleEnds, asleep] = [sum((it) => it.idle_ends), sum((it) => it.birds.asleep)];
  if (idleEnds || asleep) totals.push(["Idle ends", number(idleEnds)]);
  if (idleEnds || asleep || species.some((it) => it.durable)) totals.push(["Asleep", sleepersLink(species)]);
  for (const [name, key] of feedFigures(nests)) totals.push([name, number(sum((it) => it[key]))]);
  if (sum((it) => it.birds.unplaced)) totals.push(["No eligible nest", birds("unplaced")]);
  show(byId("totals"), totals.map(([name, value]) => html("div", {}, html("dt", {}, name), html("dd", {}, value))));
}

function nestState(nest) {
  const notes = [`for ${duration(nest.state_seconds)}`];
  if (nest.state === "up" && !nest.weight) notes.push(nest.pending_weight ? "waits for its share" : "takes no birds");
  if (nest.zone) notes.push(`zone: ${nest.zone}`);
  if (nest.labels?.length) notes.push(`labels: ${nest.labels.join(", ")}`);
  if (nest.stale) notes.push(nest.figures ? `stale: ${duration(Math.ceil(nest.age_seconds))} old` : "no figures");
  return [state(nest.state), notes.map((note) => html("small", { title: nest.stale_reason ?? "" }, note))];
}

function version({ figures }) {
  if (!figures) return "–";
  return [figures.app_version, html("small", {}, `Flock ${figures.version}`)];
}

function drainButton(nest) {
  if (nest.stale) return "";
  return nest.weight || nest.pending_weight
    ? actionButton("Drain", nest.name, "Its birds move to other nests.")
    : actionButton("Undrain", nest.name, "It takes its share of the birds again.");
}

function showNests({ nests, config, isOutdated }) {
  const columns = [
    ["Nest", (it) => [nestLink(it.name), html("small", {}, it.address)]],
    ["State", isOutdated ? () => state("unknown") : nestState],
    ["Ring share", (it) => percent(it.ring_share), "number"],
    ["Birds", (it) => [number(it.birds), html("small", {}, percent(it.bird_share))], "number"],
    ["Calls/s", (it) => number(it.figures?.calls_per_second), "number"],
    ["p99", (it) => duration(it.figures?.p99_seconds), "number"],
    ["Handled/s", (it) => number(it.figures?.handled_per_second), "number"],
    ["Queue", (it) => number(it.figures?.queued), "number"],
    ["Restarts", (it) => number(it.figures?.restarts), "number"],
    ["CPU", (it) => (it.figures?.cpu_cores == null ? "–" : percent(it.figures.cpu_cores)), "number"],
    ["Memory", (it) => size(it.figures?.memory_bytes), "number"],
    ["Version", version, "number"],
  ];
  columns.splice(4, 0, ...feedFigures(nests).map(([name, key]) => [name, (it) => number(it.figures?.[key]), "number"]));
  if (!config.read_only) columns.push(["Action", drainButton]);
  show(byId("nests"), table(columns, nests, (it) => `${it.state} ${it.stale ? "stale" : ""}`));
  const mayRebalance = !config.read_only && nests.some((nest) => nest.pending_weight);
  show(byId("rebalance"), mayRebalance && actionButton("Rebalance", "", "Waiting nests take their shares."));
}

function showStore(nests, isOutdated) {
  const columns = [
    ["Nest", (it) => [nestLink(it.name), html("small", {}, state(isOutdated ? "unknown" : it.figures.store.problem ? "fails" : "works"))]],
    ["Commits/s", (it) => number(it.figures.store.commits_per_second), "number"],
    ["p99", (it) => duration(it.figures.store.commit_p99_seconds), "number"],
    ["Errors", (it) => number(it.figures.store.errors), "number"],
    ["Outbox", (it) => number(it.figures.store.outbox_messages), "number"],
  ];
  byId("store").parentNode.hidden = !nests.length;
  show(byId("store"), table(columns, nests));
}

function showBusiest(birds) {
  const columns = [
    ["Bird", (it) => birdLink(it.name)],
    ["Nest", (it) => nestLink(it.nest)],
    ["Handled/s", (it) => number(it.handled_per_second), "number"],
    ["Queue", (it) => number(it.queued), "number"],
  ];
  if (birds.some((it) => it.events_per_second)) {
    columns.splice(3, 0, ["Events/s", (it) => number(it.events_per_second), "number"]);
  }
  show(byId("busiest"), birds.length ? table(columns, birds) : remark("No bird is handling messages."));
}

function showWaits(birds) {
  const columns = [
    ["Bird", (it) => birdLink(it.name)],
    ["Waits", (it) => number(it.waits), "number"],
    ["Mean", (it) => duration(it.seconds / it.waits), "number"],
    ["Total", (it) => duration(it.seconds), "number"],
  ];
  byId("waits").parentNode.hidden = !birds.length;
  show(byId("waits"), table(columns, birds), remark("In the last 30 to 60 seconds"));
}

function showMoves({ moving, waiting, moved, merged, moves }) {
  const columns = [
    ["Bird", (it) => birdLink(it.bird)],
    ["Route", (it) => `${it.from} → ${it.to ?? "no nest"}`],
    ["Reason", (it) => (it.reason === "heal" ? "merge" : it.reason)],
    ["Time", (it) => duration(it.seconds), "number"],
  ];
  show(
    byId("moves"),
    html("p", {}, moving + waiting ? `${number(moving)} moving, ${number(waiting)} waiting to move` : "No bird is moving."),
    moves.length > 0 && table(columns, moves.slice(0, 6)),
    remark(`Completed: ${counted(moved, "move")}, ${counted(merged, "merge")}`),
  );
}

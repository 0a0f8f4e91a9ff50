// Switches between the views, and polls the nest once a second while the page is visible.

import { isRefusal, isTokenWrong, request } from "./api.js";
import { birdView, searchView, showFilters } from "./birds.js";
import { addSample, showCharts } from "./charts.js";
import { byId, facts, html, show, visible } from "./dom.js";
import { followEvents } from "./events.js";
import { failingView } from "./failing.js";
import { colour } from "./format.js";
import { jobsView } from "./jobs.js";
import { showOverview } from "./overview.js";
import { refreshSleepers } from "./sleepers.js";
import { showSpecies } from "./species.js";
import { viewList } from "./views.js";

const VIEWS = ["overview", "species", "birds", "bird", "views", "jobs", "failing", "events", "settings"];
const MAX_BANNERS = 5;
const MAX_NAMED_NESTS = 3;

/** The latest documents of the API. */
let flock;

function route() {
  const [view, query] = location.hash.slice(1).split("?");
  return [VIEWS.includes(view) ? view : "overview", new URLSearchParams(query)];
}

async function showView() {
  const [view, parameters] = route();
  for (const id of VIEWS) byId(`${id}-view`).hidden = id !== view;
  for (const tab of document.querySelectorAll("nav a")) tab.ariaCurrent = tab.hash.startsWith(`#${view}`);
  if (!flock) return;
  if (["overview", "species"].includes(view) && flock.species.some((it) => it.durable)) refreshSleepers();
  if (view === "overview") {
    showOverview(flock);
    showCharts();
  } else if (view === "species") {
    showSpecies("all-species", flock.species, Infinity);
  } else if (view === "birds") {
    showFilters(flock, parameters);
    await showIfCurrent("found", searchView(parameters, flock.species.some((it) => it.durable)));
  } else if (view === "bird") {
    await showIfCurrent("bird-view", birdView(parameters.get("name") ?? "", flock.config));
  } else if (view === "views") {
    await showIfCurrent("views-view", viewList(flock.config));
  } else if (view === "jobs") {
    await showIfCurrent("jobs-view", jobsView(flock.config));
  } else if (view === "failing") {
    await showIfCurrent("failing-view", failingView(flock.config));
  } else if (view === "settings") {
    const { version, species, encrypted, settings } = flock.config;
    const shown = { flock: flock.config.flock, version, species, encrypted, ...settings };
    const pairs = Object.entries(shown).map(([name, value]) => [name, [value].flat().join(", ") || "–"]);
    show(byId("settings-view"), html("h2", {}, `Settings of ${flock.cluster.nest}`), facts(pairs));
  }
}

/** Drops a result that arrives after the user has gone to another view or search. */
async function showIfCurrent(id, loading) {
  const hash = location.hash;
  const content = await loading.catch((error) => html("p", {}, `Nothing to show: ${error.message}.`));
  if (hash === location.hash) show(byId(id), content);
}

/** Sets what stands in backticks as code. */
const sentence = (text) => [...text.split("`").map((part, at) => (at % 2 ? html("code", {}, part) : part)), text.endsWith(".") ? "" : "."];

function banner({ nests, text, error, effects = [] }) {
  const named = nests.length > MAX_NAMED_NESTS ? `${nests.length} nests` : nests.join(", ");
  const detail = (...words) => html("span", { class: "detail" }, words);
  const results = effects.map((it) => detail(" As a result, ", sentence(it)));
  return html("p", {}, html("b", {}, `${named}: `), sentence(text), error && detail(` Last error: ${error}`), results);
}

function showBanners(causes) {
  const banners = causes.slice(0, MAX_BANNERS).map(banner);
  const more = causes.length - banners.length;
  show(byId("banners"), banners, more > 0 && html("p", {}, `${more} more problems, which `, html("code", {}, "flockctl status"), " lists."));
}

async function load() {
  const [cluster, nests, species, moves] = await Promise.all(["cluster", "nests", "species", "moves"].map((path) => request(path)));
  const isSame = flock?.cluster.view === cluster.view && flock.cluster.nest === cluster.nest;
  const [ring, config] = isSame ? [flock.ring, flock.config] : await Promise.all([request("ring"), request("config")]);
  flock = { cluster, nests, species, moves, ring, config, time: new Date() };
  nests.forEach((nest) => colour(nest.name));
  document.title = `${cluster.problems.length ? "⚠ " : ""}${visible(config.flock)} · Flock`;
  show(byId("flock"), config.flock);
  show(byId("source"), `seen from ${cluster.nest}${config.read_only ? " · read-only" : ""}`);
  byId("read-only").hidden = !config.read_only;
  show(byId("connection"));
  showBanners(cluster.causes);
  addSample(nests);
}

async function causeOf(error) {
  if (await isTokenWrong(error)) return "the token has changed. Reload the page, and enter the new token as the password";
  return isRefusal(error) ? error.message : `no connection (${error.message}). Check that it runs, or open the page of another nest`;
}

function showFailure(cause) {
  const age = flock ? `. The figures below are from ${flock.time.toLocaleTimeString("en-GB")}` : "";
  show(byId("connection"), banner({ nests: [flock?.cluster.nest ?? "This nest"], text: cause + age }));
  showBanners([]);
  if (!flock) return;
  flock.isOutdated = true;
  showOverview(flock);
}

async function poll() {
  const pause = new Promise((resolve) => setTimeout(resolve, 1000));
  followEvents(!document.hidden);
  try {
    if (!document.hidden) await load().then(showView);
  } catch (error) {
    showFailure(await causeOf(error));
    // The user has declined to enter the token. Each further request would ask again.
    if (error.status === 401) return followEvents(false);
  }
  pause.then(poll);
}

addEventListener("hashchange", () => {
  show(byId("notice"));
  show(byId("bird-view"));
  showView();
});
addEventListener("submit", (event) => event.preventDefault());
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("input, select")) return;
  event.preventDefault();
  if (route()[0] !== "birds") location.hash = "birds";
  showView();
  byId("search").elements.name.focus();
});
showView();
poll();

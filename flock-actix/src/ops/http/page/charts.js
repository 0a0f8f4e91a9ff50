// Charts of the last five minutes, with one line per nest. Only the browser keeps the history.

import { byId, html, visible } from "./dom.js";
import { colour, duration } from "./format.js";

const SECONDS = 300;
const DASHES = [[], [7, 3], [2, 2]];
const short = (n) => n?.toLocaleString("en", { notation: "compact", maximumFractionDigits: 1 }) ?? "–";
const CHARTS = [
  { title: "Birds running", value: (it) => it.birds.running ?? 0, format: short, least: 4 },
  { title: "Calls per second", value: (it) => it.calls_per_second, format: short, least: 4 },
  { title: "Call time, p99", value: (it) => it.p99_seconds, format: duration, least: 0.0001 },
  { title: "Queued messages", value: (it) => it.queued, format: short, least: 4 },
];

let samples = [];
let plots = [];
/** The nests, width and colour scheme that the plots were made for. */
let layout;

export function addSample(nests) {
  const time = Date.now() / 1000;
  // An empty sample interrupts the lines where the page was hidden or disconnected.
  if (time - samples.at(-1)?.time > 5) samples.push({ time: time - 1, nests: new Map() });
  samples.push({ time, nests: new Map(nests.filter((it) => !it.stale).map((it) => [it.name, it.figures])) });
  samples = samples.filter((sample) => sample.time >= time - SECONDS);
}

const css = (name) => getComputedStyle(document.body).getPropertyValue(`--${name}`);

function plot({ format, least }, names, parent) {
  const axis = { stroke: css("muted"), font: "11px system-ui", grid: { stroke: css("line"), width: 1 }, ticks: { show: false } };
  const line = (name, at) => ({
    label: visible(name),
    stroke: css(colour(name)),
    width: 2,
    dash: DASHES[at % DASHES.length],
    points: { show: false },
    value: (_, n) => format(n),
  });
  const ago = (_, times) => times.map((time) => (time ? duration(-time) : "now"));
  const options = {
    width: parent.clientWidth,
    height: 110,
    padding: [8, 14, 0, 0],
    legend: { show: names.length <= 7 },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { time: false, range: (_, oldest) => [Math.min(oldest, -10), 0] },
      y: { range: (_, __, most) => [0, Math.max(most * 1.1, least)] },
    },
    axes: [
      { ...axis, size: 22, incrs: [5, 10, 15, 30, 60, 120, 300], values: ago },
      { ...axis, size: 52, space: 24, values: (_, all) => all.map(format) },
    ],
    series: [{}, ...names.map(line)],
  };
  return new uPlot(options, [], parent);
}

export function showCharts() {
  const names = [...new Set(samples.flatMap((sample) => [...sample.nests.keys()]))].sort();
  const wanted = JSON.stringify([names, byId("charts").clientWidth, css("card")]);
  if (layout !== wanted) {
    layout = wanted;
    plots.forEach((old) => old.destroy());
    const cards = CHARTS.map(({ title }) => html("section", {}, html("h2", {}, title), html("div", {})));
    byId("charts").replaceChildren(...cards);
    plots = CHARTS.map((chart, at) => plot(chart, names, cards[at].lastChild));
  }
  const times = samples.map(({ time }) => time - samples.at(-1).time);
  CHARTS.forEach(({ value }, at) => {
    const line = (name) => samples.map(({ nests }) => (nests.has(name) ? value(nests.get(name)) : null));
    plots[at].setData([times, ...names.map(line)]);
  });
}

// Draws each nest's share of the ring as a sector, with the nest's birds as dots in it.

import { byId, show, svg, visible } from "./dom.js";
import { colour, counted, number, percent } from "./format.js";

const MAX_DOTS = 1500;
const [HASHES, DOTS_FROM, DOTS_TO, SHARES] = [56, 70, 140, 152];

/** Angles are fractions of a turn, clockwise from the top. */
const point = (radius, angle) =>
  [Math.sin(angle * 2 * Math.PI), -Math.cos(angle * 2 * Math.PI)].map((part) => +(part * radius).toFixed(2));

const arc = (radius, from, to) =>
  `M${point(radius, from)}A${radius} ${radius} 0 ${+(to - from > 0.5)} 1 ${point(radius, to)}`;

/** Spreads dots evenly over a sector, with a Fibonacci lattice. */
function dots(count, from, to) {
  const dot = (_, n) => {
    const radius = Math.sqrt(DOTS_FROM ** 2 + (DOTS_TO ** 2 - DOTS_FROM ** 2) * ((n + 0.5) / count));
    return `M${point(radius, from + (to - from) * ((0.5 + n * 0.618034) % 1))}h0`;
  };
  return Array.from({ length: Math.min(count, MAX_DOTS) }, dot).join("");
}

function sector(nest, from, birdsPerDot, ring) {
  const [to, gap] = [from + nest.ring_share, Math.min(0.003, nest.ring_share / 8)];
  const slot = 1 / ring.slots.length;
  const hashes = ring.slots.map((owner, at) =>
    ring.nests[owner].name === nest.name ? arc(HASHES, at * slot, (at + 1) * slot) : "");
  const birds = dots(Math.ceil(nest.birds / birdsPerDot), from + 2 * gap, to - 2 * gap);
  const [x, y] = point((DOTS_FROM + DOTS_TO) / 2, (from + to) / 2);
  const whole = visible(nest.name);
  const name = whole.length > 11 ? `…${whole.slice(-9)}` : whole;
  const width = Math.max(name.length, 6) * 7.5 + 10;
  const label = [
    svg("rect", { x: x - width / 2, y: y - 19, width, height: 36, rx: 8 }),
    ...[name, percent(nest.ring_share)].map((text, line) => svg("text", { class: "label", x, y: y - 8 + 16 * line }, text)),
  ];
  return svg(
    "g",
    { class: colour(nest.name) },
    svg("title", {}, `${nest.name}: ${percent(nest.ring_share)} of the ring, ${counted(nest.birds, "bird")}`),
    svg("path", { d: arc(SHARES, from + gap, to - gap), "stroke-width": 12 }),
    svg("path", { d: hashes.join(""), "stroke-width": 8 }),
    svg("path", { d: birds, class: "dots", "stroke-width": 3.5, "stroke-linecap": "round" }),
    nest.ring_share > 0.09 && label,
  );
}

export function showRing({ cluster, nests, ring }) {
  const birdsPerDot = 10 ** Math.max(0, Math.ceil(Math.log10(cluster.birds / MAX_DOTS)));
  const sectors = [];
  let from = 0;
  for (const nest of nests.filter((nest) => nest.ring_share > 0)) {
    sectors.push(sector(nest, from, birdsPerDot, ring));
    from += nest.ring_share;
  }
  show(byId("ring"), sectors, svg("text", { class: "total", y: -5 }, number(cluster.birds)), svg("text", { y: 16 }, cluster.birds === 1 ? "bird" : "birds"));
  show(byId("ring-key"), `A dot is ${counted(birdsPerDot, "bird")}. Inner band: the hash ring.`);
}

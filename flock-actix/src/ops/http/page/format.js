// How numbers, states, nests and birds look in all views.

import { html } from "./dom.js";

export const number = (n) => n?.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 }) ?? "–";

export const counted = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

export const percent = (share) => `${(share * 100).toFixed(1)} %`;

const UNITS = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"], [1e-3, "ms"], [1e-6, "µs"]];

export function duration(seconds) {
  if (seconds == null) return "–";
  const [size, unit] = UNITS.find(([size]) => seconds >= size) ?? [1, "s"];
  return `${number(seconds / size)} ${unit}`;
}

export function size(bytes) {
  if (bytes == null) return "–";
  const power = Math.min(3, Math.floor(Math.log2(bytes || 1) / 10));
  return `${number(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

export function state(name) {
  const isGood = ["up", "running", "works", "complete"].includes(name);
  const isBad = ["down", "fails", "failing", "grounded", "retrying", "unplaced"].includes(name);
  if (["asleep", "stopped"].includes(name)) return html("span", { class: "state" }, name);
  const [kind, symbol] = isGood ? ["good", "✓"] : isBad ? ["bad", "✕"] : ["warn", "◐"];
  return html("span", { class: `state ${kind}` }, html("span", { "aria-hidden": true }, `${symbol} `), name);
}

const colours = new Map();

/** The CSS class with a nest's colour. A nest keeps its colour until the page is reloaded. */
export function colour(nest) {
  if (!colours.has(nest)) colours.set(nest, `c${colours.size % 7}`);
  return colours.get(nest);
}

export const link = (view, parameters, text, attributes) =>
  html("a", { href: `#${view}?${new URLSearchParams(parameters)}`, ...attributes }, text);

/** A name in a table, which isn't broken to make room for the other columns. */
export const whole = (...name) => html("span", { class: "name" }, name);

export const birdLink = (name) => link("bird", { name }, name);

export const nestLink = (nest) =>
  html("span", {}, html("span", { class: colour(nest), "aria-hidden": true }, "●\u00a0"), link("birds", { nest }, nest));

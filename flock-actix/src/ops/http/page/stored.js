// What the store keeps about a bird: its state, its maps, its logs and its outbox.

import { html, remark, table } from "./dom.js";
import { birdLink, counted, number, size } from "./format.js";

const json = (value) => html("pre", { tabindex: 0 }, JSON.stringify(value, null, 2));

const ITEMS = [
  ["Position", (it) => number(it.position), "number"],
  ["Item", (it) => html("code", {}, JSON.stringify(it.value))],
];

const logParts = ({ name, length, newest }) => [
  html("h2", {}, `Log ${name}: ${counted(length, "item")}`),
  newest.length > 0 && table(ITEMS, newest),
  newest.length < length && remark("These are its newest items."),
];

export function storedParts({ stored, store_error }) {
  if (store_error) return [html("h2", {}, "Stored state"), remark(`It can't be read: ${store_error}.`)];
  if (!stored) return [];
  const hasState = stored.state_version !== null;
  const entries = [
    ...(stored.entries?.some((it) => it.map) ? [["Map", (it) => it.map ?? ""]] : []),
    ["Key", (it) => html("code", {}, JSON.stringify(it.key))],
    ["Value", (it) => html("code", {}, JSON.stringify(it.value))],
  ];
  const outbox = [
    ["To", (it) => birdLink(it.to)],
    ["Messages", (it) => number(it.messages), "number"],
    ["Oldest", (it) => `${it.oldest}, ${new Date(it.sent_ms).toLocaleString()}`],
    ["Its number", (it) => html("code", {}, it.next[0].number)],
  ];
  return [
    (hasState || stored.withheld) && html("h2", {}, "Stored state"),
    hasState && remark(`Version ${stored.state_version}, ${size(stored.state_bytes)}`),
    stored.withheld ? remark(`It isn't shown: ${stored.withheld}.`) : hasState && json(stored.state),
    stored.entries && html("h2", {}, stored.more_entries ? `Map: ${stored.entries.length} of its entries` : "Map"),
    stored.entries && (stored.entries.length ? table(entries, stored.entries) : remark("It is empty.")),
    ...stored.logs.flatMap(logParts),
    stored.outbox_messages > 0 && html("h2", {}, `Outbox: ${number(stored.outbox_messages)} on the way`),
    stored.outbox_messages > 0 && table(outbox, stored.outbox),
  ];
}

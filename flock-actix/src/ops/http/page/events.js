// Receives the flock's events, and shows them with the newest first.

import { address } from "./api.js";
import { byId, html, show, visible } from "./dom.js";
import { birdLink, number } from "./format.js";

const [KEPT, SHOWN, SHOWN_IN_OVERVIEW] = [5000, 200, 4];

/** Events that differ only in their bird share a line if at most this many milliseconds lie between them. */
const BURST_MS = 1500;

let events = [];
/** While the list is paused: the events at the start of the pause. */
let paused;
let source;
let lastId = "";
let timer;

/** Opens or closes the stream. A reopened stream continues after the last received event. */
export function followEvents(isWanted) {
  if (!isWanted) return source?.close();
  if (source && source.readyState !== EventSource.CLOSED) return;
  source = new EventSource(address(`events?after=${lastId}`));
  source.onmessage = (message) => add(message, JSON.parse(message.data));
  source.addEventListener("dropped", (message) => {
    const { nest, count } = JSON.parse(message.data);
    add(message, { nest, time_ms: Date.now(), kind: "Dropped", text: `${number(count)} events were dropped from this list` });
  });
}

function add(message, event) {
  lastId = message.lastEventId || lastId;
  events.push(event);
  timer ??= setTimeout(showEvents, 100);
}

const isRoutine = (event) => event.bird && event.level !== "warn";

export function eventItem({ time_ms, nest, level, bird, text, more }) {
  const name = bird && visible(bird);
  const line = visible(text);
  const words = name && line.startsWith(name) ? [birdLink(bird), line.slice(name.length)] : line;
  return html(
    "li",
    {},
    html("time", {}, `${new Date(time_ms).toLocaleTimeString("en-GB")} ${nest}`),
    level === "warn" ? html("span", { class: "bad" }, "⚠ ", words) : words,
    more > 0 && html("span", { class: "muted" }, ` +${number(more)}\u00a0similar`),
  );
}

function withoutBursts(list) {
  const [lines, bursts] = [[], new Map()];
  for (const event of list) {
    const key = `${event.nest} ${event.text.replace(event.bird, "")}`;
    const burst = isRoutine(event) && bursts.get(key);
    if (burst && burst.begun - event.time_ms <= BURST_MS) {
      Object.assign(burst, { more: burst.more + 1, begun: event.time_ms });
    } else {
      lines.push({ ...event, more: 0, begun: event.time_ms });
      bursts.set(key, lines.at(-1));
    }
  }
  return lines;
}

function showEvents() {
  timer = undefined;
  // Old routine events go first, so that a flood of them doesn't push out the warnings.
  events = events.filter((event, at) => !isRoutine(event) || at >= events.length - KEPT).slice(-2 * KEPT);
  const { text, level } = Object.fromEntries(new FormData(byId("filter")));
  const matches = (it) =>
    (!level || it.level === level) && `${it.nest} ${it.kind} ${it.text}`.toLowerCase().includes(text.trim().toLowerCase());
  const found = (paused ?? events).filter(matches).reverse();
  const items = (list) => (list.length ? list.map(eventItem) : html("li", { class: "muted" }, "No events."));
  show(byId("event-list"), items((text ? found : withoutBursts(found)).slice(0, SHOWN)));
  show(byId("latest"), items(withoutBursts(events.toReversed()).slice(0, SHOWN_IN_OVERVIEW)));
}

byId("filter").addEventListener("input", showEvents);
byId("pause").onclick = () => {
  paused = paused ? undefined : [...events];
  show(byId("pause"), paused ? "Resume" : "Pause");
  showEvents();
};
showEvents();

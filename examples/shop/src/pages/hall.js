// The live seat map of one show, and the seats that the visitor has chosen in all shows.

import { byId, euros, html, newId, seatName, shows } from "./common.js";

const tab = newId();
let [show, taken, source, retry, onChoice] = [0, null, null, null, null];

/** The chosen seats, as an order takes them. */
export let chosen = {};

export function choose(seats) {
  chosen = Object.fromEntries(Object.entries(seats).filter(([, numbers]) => numbers.length));
  draw();
  onChoice();
}

function toggle(seat) {
  const mine = chosen[show] ?? [];
  choose({ ...chosen, [show]: mine.includes(seat) ? mine.filter((it) => it !== seat) : [...mine, seat].sort((a, b) => a - b) });
}

const seats = Array.from({ length: 96 }, (_, seat) => html("button", { id: seatName(seat), onclick: () => toggle(seat) }, seatName(seat)));
const tabs = shows.map(({ title, time, cents }, id) =>
  html("button", { id: `show-${id}`, onclick: () => open(id) }, html("b", {}, title), html("small", {}, time), html("small", {}, euros(cents))));

function draw() {
  seats.forEach((button, seat) => {
    const [state, isChosen] = [taken?.[seat] ?? "Free", chosen[show]?.includes(seat) ?? false];
    const className = isChosen ? "chosen" : state;
    Object.assign(button, { className, disabled: !taken || state !== "Free", ariaPressed: isChosen, ariaLabel: `${seatName(seat)}, ${state}` });
  });
}

function open(id) {
  source?.close();
  clearTimeout(retry);
  [show, taken] = [id, null];
  tabs.forEach((button, other) => (button.ariaCurrent = other === id));
  byId("watchers").textContent = "Connecting…";
  draw();
  let watchers;
  source = new EventSource(`api/shows/${id}/live/${tab}`);
  source.onmessage = ({ data }) => {
    const { start, event, presence } = JSON.parse(data);
    if (start) [taken, watchers] = [start.snapshot, new Set(Object.keys(start.present))];
    Object.assign(taken, event);
    for (const name in presence?.joined) watchers.add(name);
    presence?.left.forEach((name) => watchers.delete(name));
    byId("watchers").textContent = `${Math.max(watchers.size, 1)} watching now`;
    choose({ ...chosen, [show]: (chosen[show] ?? []).filter((seat) => (taken[seat] ?? "Free") === "Free") });
  };
  source.onerror = () => {
    source.close(); // by itself, it would give up after the first 502
    byId("watchers").textContent = "Connecting…";
    retry = setTimeout(open, 500 + 2000 * Math.random(), id);
  };
}

export function start(onChange) {
  onChoice = onChange;
  byId("shows").append(...tabs);
  byId("seats").append(...seats);
  open(0);
  onChoice();
}

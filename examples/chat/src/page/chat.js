// Connects the page to its room. `socket.rs` and `room.rs` define the messages in both directions.

import * as view from "./view.js";

const byId = (id) => document.getElementById(id);
const query = new URLSearchParams(location.search);
const [room, me] = [query.get("room"), query.get("name")?.trim()];

// The server sends something every 10 s. After this long a silence, the connection is dead.
const SILENCE_MS = 30_000;
const MOST_UNSENT = 20;
// The close code with which the server refuses a name or a room.
const REFUSED = 1008;

// Maps each person to the nest to which they are connected.
let people = new Map();
// The lines that the room hasn't confirmed. Only the first is on its way, which keeps their order.
const unsent = [];
let socket;
let failures = 0;
// Ends a silent connection, or the pause before the next one.
let timer;

const handlers = {
  // Comes first, and again after each crash, move or lag. It replaces all that the page knows.
  start({ snapshot, present }) {
    failures = 0;
    people = new Map(Object.entries(present));
    view.showPeople(people, me);
    view.showSnapshot(snapshot);
    view.showStatus(`The room is on ${snapshot.nest}`, true);
    settle(snapshot.lines.map((line) => line.id));
  },
  event(event) {
    if (event.kind === "draft") view.showDraft(event.id, event.text);
    if (event.kind === "token") view.showToken(event.id, event.text);
    if (event.kind === "line") {
      view.showLine(event);
      settle([event.id]);
    }
  },
  presence({ joined, left }) {
    left.forEach((name) => people.delete(name));
    Object.entries(joined).forEach(([name, nest]) => people.set(name, nest));
    view.showPeople(people, me);
  },
  stored({ id }) {
    settle([id]);
  },
  refused({ id, why }) {
    view.showProblem(why);
    byId("text").value ||= unsent.find((it) => it.id === id)?.text ?? "";
    settle([id]);
  },
  failed({ id }) {
    setTimeout(() => unsent[0]?.id === id && sendFirst(), 1000);
  },
};

// Repeating a line is harmless, because the room knows it by its id.
function sendFirst() {
  if (unsent.length && socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify(unsent[0]));
}

function settle(ids) {
  if (!ids.includes(unsent[0]?.id)) return;
  unsent.shift();
  view.showUnsent(me, unsent);
  sendFirst();
}

function connect() {
  const url = new URL(`socket?${new URLSearchParams({ room, name: me })}`, location.href);
  url.protocol = url.protocol.replace("http", "ws");
  timer = setTimeout(reconnect, SILENCE_MS);
  socket = new WebSocket(url);
  socket.onopen = sendFirst;
  socket.onmessage = ({ data }) => {
    clearTimeout(timer);
    timer = setTimeout(reconnect, SILENCE_MS);
    for (const [kind, content] of Object.entries(JSON.parse(data))) handlers[kind]?.(content);
  };
  socket.onclose = ({ code, reason }) => {
    clearTimeout(timer);
    if (code === REFUSED) view.showStatus(reason, false);
    else reconnect();
  };
}

function disconnect() {
  clearTimeout(timer);
  socket.onclose = socket.onmessage = null;
  socket.close();
}

function reconnect() {
  disconnect();
  view.showStatus("Reconnecting…", false);
  // The jitter keeps the browsers of a dead nest from all coming back at once.
  timer = setTimeout(connect, Math.min(250 * 2 ** failures++, 4000) * (0.5 + Math.random() / 2));
}

function say(event) {
  event.preventDefault();
  const text = byId("text").value.trim().toWellFormed();
  if (!text) return;
  if (unsent.length >= MOST_UNSENT) return view.showProblem("Too many messages are waiting to be sent.");
  // `crypto.randomUUID` would need HTTPS.
  unsent.push({ id: crypto.getRandomValues(new BigUint64Array(1))[0].toString(36), text });
  byId("text").value = "";
  view.showProblem("");
  view.showUnsent(me, unsent);
  if (unsent.length === 1) sendFirst();
}

async function loadOlder() {
  const before = view.firstPosition;
  try {
    const response = await fetch(`history?${new URLSearchParams({ room, before })}`);
    if (!response.ok) throw new Error(response.statusText);
    const page = await response.json();
    // A `start` or a second click may have changed the lines meanwhile.
    if (before === view.firstPosition) view.showOlder(page);
    view.showProblem("");
  } catch {
    view.showProblem("The older messages can't be loaded. Try again.");
  }
}

if (room && me) {
  document.title = byId("title").textContent = `#${room}`;
  byId("leave").search = new URLSearchParams({ room });
  byId("room").hidden = false;
  byId("compose").onsubmit = say;
  byId("older").onclick = loadOlder;
  byId("text").focus();
  view.showStatus("Connecting…", false);
  connect();
  // A browser may keep a page for its back button, with an open socket. The person would stay present.
  addEventListener("pagehide", disconnect);
  addEventListener("pageshow", ({ persisted }) => persisted && connect());
} else {
  byId("door").elements.room.value = room || "lobby";
  byId("door").hidden = false;
  byId("door").elements.name.focus();
}

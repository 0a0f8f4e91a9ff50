// Connects the page to its room. `socket.rs` and `room.rs` define the messages in both directions.

import { connect } from "./flock.js";
import * as view from "./view.js";

const byId = (id) => document.getElementById(id);
const query = new URLSearchParams(location.search);
const [room, me] = [query.get("room"), query.get("name")?.trim()];

const MOST_UNSENT = 20;

// Maps the id of each line that isn't stored yet to its text.
const unsent = new Map();
let socket;

const handlers = {
  last: 64,
  // Comes again after each crash, move or lag.
  onSnapshot({ drafts, nest }) {
    view.showDrafts(drafts);
    view.showStatus(`The room is on ${nest}`, true);
  },
  onEvent({ kind, id, text }) {
    if (kind === "draft") view.showDraft(id, text);
    if (kind === "token") view.showToken(id, text);
  },
  onItem(line, position) {
    view.showLine(line, position);
    settle(line.id);
  },
  onTrimmed: view.clearLines,
  onPresence: (people) => view.showPeople(people, me),
  onStatus(status, why) {
    if (status === "connecting") view.showStatus("Connecting…", false);
    else if (status !== "live") view.showStatus(status === "ended" ? why.message : "Reconnecting…", false);
  },
};

function settle(id) {
  if (unsent.delete(id)) view.showUnsent(me, unsent);
}

function say(event) {
  event.preventDefault();
  const text = byId("text").value.trim().toWellFormed();
  if (!text) return;
  if (unsent.size >= MOST_UNSENT) return view.showProblem("Too many messages are waiting to be sent.");
  // By its id, the stored line replaces the unsent one. `crypto.randomUUID` would need HTTPS.
  const id = crypto.getRandomValues(new BigUint64Array(1))[0].toString(36);
  byId("text").value = "";
  view.showProblem("");
  view.showUnsent(me, unsent.set(id, text));
  socket.send({ id, text }).catch((error) => {
    view.showProblem(error.message);
    byId("text").value ||= text;
    settle(id);
  });
}

async function loadOlder() {
  const before = view.firstPosition;
  try {
    const response = await fetch(`history?${new URLSearchParams({ room, before })}`);
    if (!response.ok) throw new Error(response.statusText);
    const page = await response.json();
    // A new line or a second click may have changed the lines meanwhile.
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
  socket = connect(`live?${new URLSearchParams({ room, name: me })}`, handlers);
} else {
  byId("door").elements.room.value = room || "lobby";
  byId("door").hidden = false;
  byId("door").elements.name.focus();
}

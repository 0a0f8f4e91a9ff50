// Draws the room. Users' names and texts, and the model's tokens, reach the page only through `textContent`.

const byId = (id) => document.getElementById(id);
const clock = new Intl.DateTimeFormat([], { timeStyle: "short" });
const calendar = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "short" });

// Beyond this many lines, each further one removes the oldest.
const MOST_LINES = 1000;
// A line continues the previous one if it has the same author, and follows within this time.
const PAUSE_MS = 5 * 60_000;

// The position of the oldest shown line in the room's log.
export let firstPosition;
let lastLine;
// Maps the id of each unfinished answer to its element.
const drafts = new Map();

function element(tag, className, text = "") {
  return Object.assign(document.createElement(tag), { className, textContent: text, dir: "auto" });
}

function person(name) {
  const letters = [...name];
  const avatar = element("span", "avatar", letters[0].toUpperCase());
  avatar.style.setProperty("--hue", letters.reduce((sum, it) => (sum * 31 + it.codePointAt(0)) % 360, 0));
  avatar.ariaHidden = "true";
  const item = document.createElement("li");
  item.append(avatar, element("span", "name", name));
  return item;
}

function lineItem(author, when, text) {
  const item = person(author);
  item.append(element("time", "", when), element("p", "text", text));
  return item;
}

function storedItem(line, previous) {
  const isToday = new Date(line.at).toDateString() === new Date().toDateString();
  const item = lineItem(line.author, (isToday ? clock : calendar).format(line.at), line.text);
  const isSamePerson = line.author === previous?.author && !line.is_answer && !previous.is_answer;
  item.classList.toggle("continued", isSamePerson && line.at - previous.at < PAUSE_MS);
  item.classList.toggle("answer", line.is_answer);
  return item;
}

function setFirstPosition(position, hasOlder) {
  firstPosition = position;
  byId("older").hidden = !hasOlder;
}

export function clearLines() {
  lastLine = undefined;
  byId("lines").replaceChildren();
  setFirstPosition(undefined, false);
}

export function showDrafts(all) {
  drafts.clear();
  byId("drafts").replaceChildren();
  all.forEach(([id, text]) => showDraft(id, text));
}

// The line takes the place of the draft with its id.
export function showLine(line, position) {
  if (!lastLine) setFirstPosition(position, position > 0);
  drafts.get(line.id)?.remove();
  drafts.delete(line.id);
  byId("lines").append(storedItem(line, lastLine));
  lastLine = line;
  if (byId("lines").childElementCount > MOST_LINES) {
    byId("lines").firstChild.remove();
    setFirstPosition(firstPosition + 1, true);
  }
}

export function showOlder({ items, positions, all }) {
  byId("lines").prepend(...items.map((line, index) => storedItem(line, items[index - 1])));
  setFirstPosition(positions.start, positions.start > all.start);
}

export function showDraft(id, text) {
  if (!drafts.has(id)) {
    const item = Object.assign(lineItem("Assistant", "", ""), { className: "answer" });
    drafts.set(id, item);
    byId("drafts").append(item);
  }
  drafts.get(id).querySelector("time").textContent = text ? "writing…" : "waiting…";
  drafts.get(id).querySelector(".text").textContent = text;
}

export function showToken(id, token) {
  showDraft(id, drafts.get(id).querySelector(".text").textContent + token);
}

export function showUnsent(author, unsent) {
  byId("unsent").replaceChildren(...[...unsent.values()].map((text) => lineItem(author, "sending…", text)));
}

export function showPeople(people, me) {
  const items = [...people].sort(([a], [b]) => a.localeCompare(b)).map(([name, nest]) => {
    const item = person(name);
    item.append(element("small", "", name === me ? `you, on ${nest}` : `on ${nest}`));
    return item;
  });
  byId("count").textContent = `${items.length} here`;
  byId("people").replaceChildren(...items);
}

export function showStatus(text, isLive) {
  byId("status").textContent = text;
  byId("status").classList.toggle("live", isLive);
}

export function showProblem(text) {
  byId("problem").textContent = text;
}

// Draws the room. Users' names and texts reach the page only through `textContent`.

const byId = (id) => document.getElementById(id);
const clock = new Intl.DateTimeFormat([], { timeStyle: "short" });
const calendar = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "short" });

// The page shows at most this many lines.
const MOST_LINES = 1000;
// A line continues the previous one if it has the same author, and follows within this time.
const PAUSE_MS = 5 * 60_000;

let lastLine;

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

export function showLine(line) {
  const isToday = new Date(line.at).toDateString() === new Date().toDateString();
  const item = lineItem(line.author, (isToday ? clock : calendar).format(line.at), line.text);
  item.classList.toggle("continued", line.author === lastLine?.author && line.at - lastLine.at < PAUSE_MS);
  lastLine = line;
  byId("lines").append(item);
  if (byId("lines").childElementCount > MOST_LINES) byId("lines").firstChild.remove();
}

export function showHistory(lines) {
  lastLine = undefined;
  byId("lines").replaceChildren();
  lines.forEach(showLine);
}

export function showUnsent(author, unsent) {
  byId("unsent").replaceChildren(...unsent.map((it) => lineItem(author, "sending…", it.text)));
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

// Builds and updates elements. Strings always become text nodes, so names can't inject HTML.

export const byId = (id) => document.getElementById(id);

/** The marks that change the direction of text, and other controls, apart from tabs and ordinary line breaks. */
const TREACHEROUS = /(?![\t\n\r])[\p{Cc}\p{Bidi_Control}\u2028\u2029\ufeff]/gu;

/** Writes these as the nest's log does, so that a name can't pose as another, or turn the text after it around. */
export const visible = (text) => String(text).replace(TREACHEROUS, (it) => `\\u{${it.charCodeAt(0).toString(16)}}`);

/** The attributes that people read. The others must keep names as they are. */
const LABELS = ["title", "aria-label"];

const nodes = (children) =>
  children
    .flat(2)
    .filter((child) => child || child === 0)
    .map((child) => (child instanceof Node ? child : new Text(visible(child))));

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "onclick") element.onclick = value;
    else element.setAttribute(name, LABELS.includes(name) ? visible(value) : value);
  }
  element.append(...nodes(children));
  return element;
}

export const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);

export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** What a link or button does, whichever element stands for it. */
const keyOf = (element) => element.getAttribute("data-key") ?? element.getAttribute("href");

/** The link or button that vanished while it had the focus. If it returns, so does the focus. */
let vanished;
addEventListener("focusin", () => (vanished = undefined));

/** Sets the children of `parent`. The focus follows its link or button, even to another row. */
export function show(parent, ...children) {
  const focused = document.activeElement;
  const key = vanished?.parent === parent ? vanished.key : parent.contains(focused) && keyOf(focused);
  patch(parent, children);
  if (!key || keyOf(document.activeElement) === key) return;
  focused.blur();
  vanished = { parent, key };
  [...parent.querySelectorAll("a, button")].find((it) => keyOf(it) === key)?.focus({ preventScroll: true });
}

/** Reuses the existing nodes by their position, so that a selection survives. */
function patch(parent, children) {
  const wanted = nodes(children);
  wanted.forEach((node, at) => {
    const old = parent.childNodes[at];
    if (!old) parent.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (old instanceof Element) update(old, node);
    else if (old.data !== node.data) old.data = node.data;
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

function update(old, node) {
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  old.onclick = node.onclick;
  patch(old, [...node.childNodes]);
}

/** Each column is `[title, function from a row to its cell, optional class]`. */
export function table(columns, rows, rowClass = () => "") {
  const titles = columns.map(([title, , kind = ""]) => html("th", { scope: "col", class: kind }, title));
  const cells = (row) =>
    columns.map(([title, cell, kind = ""]) => html("td", { class: kind, "data-label": title }, cell(row)));
  const body = rows.map((row) => html("tr", { class: rowClass(row) }, cells(row)));
  return html("table", { class: "rows" }, html("thead", {}, html("tr", {}, titles)), html("tbody", {}, body));
}

export const facts = (pairs) =>
  html("dl", { class: "facts" }, pairs.map(([name, value]) => [html("dt", {}, name), html("dd", {}, value)]));

export const remark = (text) => html("p", { class: "muted" }, text);

// A number would round a large id, so that becomes a BigInt.
const exact = (key, value, token) =>
  typeof value === "number" && Math.abs(value) >= 2 ** 53 && /^-?\d+$/.test(token.source) ? BigInt(token.source) : value;

function follow(url, onItem) {
  const source = new EventSource(url);
  source.onmessage = ({ data }) => onItem(JSON.parse(data, exact));
  source.onerror = () => {
    source.close(); // by itself, it would give up after the first 502
    setTimeout(follow, 500 + 2000 * Math.random(), url, onItem);
  };
}

let cards, people;
follow("/boards/7/live/ada", ({ start, event, presence }) => {
  if (start) [cards, people] = [start.snapshot, new Set(Object.keys(start.present))];
  if (event !== undefined) cards.push(event);
  for (const name in presence?.joined) people.add(name);
  presence?.left.forEach((name) => people.delete(name));
  document.body.textContent = `${[...people]} can see: ${cards}`;
});

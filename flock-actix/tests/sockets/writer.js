// Runs in the manual's page. Writes lines without a pause, and notes all that must never happen.

const { room } = await import("/page.js");
const text = (id) => document.getElementById(id).textContent;
const user = document.cookie.replace("user=", "");
const state = { sent: 0, acknowledged: 0, failed: [], overtaken: [], people: new Set(), sockets: 0, room };

new MutationObserver(() => state.people.add(text("people"))).observe(document.getElementById("people"), {
  childList: true,
});

globalThis.WebSocket = class extends WebSocket {
  constructor(url) {
    super(url);
    state.sockets++;
  }
};

const timer = setInterval(async () => {
  // More than the client sends at a time, and less than it keeps.
  if (state.sent - state.acknowledged - state.failed.length >= 100) return;
  const line = String(state.sent++);
  try {
    await room.send({ say: { text: line } });
    if (!text("lines").includes(`${user}: ${line}\n`)) state.overtaken.push(line);
    state.acknowledged++;
  } catch (error) {
    state.failed.push(error.status);
  }
}, 20);

state.stop = () => clearInterval(timer);
globalThis.writer = state;

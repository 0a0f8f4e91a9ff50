import { connect } from "/flock.js";

const element = (id) => document.getElementById(id);
const show = (id, text) => (element(id).textContent = text);

export const room = connect("/rooms/7", {
  onSnapshot: (title) => show("title", title),
  onEvent: (title) => show("title", title),
  onItem: ({ from, text }) => element("lines").append(`${from}: ${text}\n`),
  onTrimmed: () => show("lines", ""),
  onPresence: (present) => show("people", [...present.keys()].sort().join(", ")),
  onSignal: (user, { x, y }) => show("cursor", `${user} points at ${x}, ${y}`),
  onStatus: (status, why) => show("status", why ? `${status}: ${why.message}` : status),
});

onpointermove = ({ x, y }) => room.signal({ x, y });
element("text").onchange = ({ target }) => {
  room.send({ say: { text: target.value } }).catch((error) => show("status", error.message));
  target.value = "";
};

// Tests of the client, with the manual's room.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { SocketError, connect } from "../../../client/client.js";
import { Link } from "./link.mjs";

// Less than the silence after which the client gives a connection up.
const PATIENCE_MS = 30_000;

/** @typedef {{ room: import("../../../client/client.js").Socket, lines: string[], statuses: string[], why?: SocketError }} Page */

/**
 * @param {string} name
 * @param {(link: Link, open: (url?: import("../../../client/client.js").Address) => Page) => Promise<void>} body
 */
function scenario(name, body) {
  test(name, { timeout: PATIENCE_MS }, async (context) => {
    const link = await Link.start();
    context.after(() => link.cut());
    await body(link, (url = link.url) => {
      const room = connect(url, {
        onItem: ({ from, text }) => page.lines.push(`${from}: ${text}`),
        onStatus: (status, why) => Object.assign(page, { why }).statuses.push(status),
      });
      const page = { room, lines: [], statuses: [] };
      context.after(() => room.close());
      return page;
    });
  });
}

/** @param {() => boolean} holds */
async function until(holds) {
  const signal = AbortSignal.timeout(PATIENCE_MS);
  while (!holds()) await sleep(10, undefined, { signal });
}

/** @type {(page: Pick<Page, "room">, text: string) => Promise<"ok" | number>} */
const say = ({ room }, text) => room.send({ say: { text } }).then(() => "ok", (error) => error.status);

/**
 * Runs the code in a process of its own, and returns what it prints, and how many timers it leaves.
 * @param {string} code
 */
function runAlone(code) {
  const program = `
    import { connect } from "${new URL("../../../client/client.js", import.meta.url)}";
    const onStatus = (status, why) => console.log(status, why?.message ?? "");
    try { ${code} } catch (error) { console.log("thrown", error.message); }
    setImmediate(() => {
      console.log("timers", process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length);
      process.exit();
    });`;
  return execFileSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
}

test("without WebSockets, connect throws and leaves nothing behind", () => {
  const output = runAlone(`delete globalThis.WebSocket; connect("http://127.0.0.1/", { onStatus });`);
  assert.match(output, /^thrown .*no WebSocket here.*\ntimers 0\n$/);
});

test("without WebSockets, a socket with a function for its URL ends", () => {
  const output = runAlone(`delete globalThis.WebSocket; connect(() => "http://127.0.0.1/", { onStatus });`);
  assert.match(output, /^connecting \nended .*no WebSocket here.*\ntimers 0\n$/);
});

test("a URL that the browser refuses leaves nothing behind", () => {
  const refusing = `globalThis.WebSocket = function () { throw new Error("insecure"); };`;
  assert.equal(runAlone(`${refusing} connect("http://127.0.0.1/", { onStatus });`), "thrown insecure\ntimers 0\n");
});

scenario("a new socket reports that it is connecting", async (_, open) => {
  const page = open();
  await say(page, "hello");
  assert.deepEqual(page.statuses, ["connecting", "live"]);
});

scenario("the methods work through a proxy", async (_, open) => {
  const room = new Proxy(open().room, {});
  room.signal({ x: 1, y: 2 });
  assert.equal(await say({ room }, "hello"), "ok");
  room.close();
  assert.equal(room.status, "ended");
});

scenario("a refused handshake ends the socket without waiting for silence", async (link, open) => {
  link.userOf = () => undefined;
  assert.equal(await say(open(), "hello"), 401);
});

scenario("the parts of a large message are joined", async (link, open) => {
  const user = "a".repeat(200);
  const text = "€".repeat(21_790);
  link.userOf = () => user;
  const page = open();
  await Promise.all([say(page, text), say(page, text)]);
  assert.deepEqual(page.lines, Array(2).fill(`${user}: ${text}`));
  assert.ok(link.fromServer.includes('{"part":'));
});

scenario("an unanswered command isn't sent again as another user's", async (link, open) => {
  const ada = open();
  await say(ada, "early");
  link.isDeaf = true;
  const outcome = say(ada, "arrived");
  await until(() => link.fromServer.includes("arrived"));
  link.userOf = () => "bob";
  link.cut();
  assert.equal(await outcome, 504);
  assert.deepEqual([ada.room.status, ada.why.status, ada.lines], ["ended", 409, ["ada: early"]]);
  const bob = open();
  await say(bob, "own");
  assert.deepEqual(bob.lines, ["ada: early", "ada: arrived", "bob: own"]);
});

scenario("no command goes out before the client has heard whose socket it is", async (link, open) => {
  link.isDeaf = true;
  const page = open();
  const outcome = say(page, "early");
  await until(() => link.fromServer.includes("start"));
  page.room.close();
  assert.equal(await outcome, 410);
});

scenario("pending commands take effect once although their token has expired", async (link, open) => {
  let valid = "old";
  let cached = valid;
  link.userOf = (token) => (token === valid ? "ada" : undefined);
  const page = open(async ({ refused }) => `${link.url}?token=${(cached = refused ? valid : cached)}`);
  await say(page, "early");
  for (valid of ["second", "third"]) {
    link.isDeaf = true;
    const arrived = say(page, valid);
    await until(() => link.fromServer.includes(valid));
    link.cut();
    assert.deepEqual(await Promise.all([arrived, say(page, "stranded")]), ["ok", "ok"]);
  }
  assert.deepEqual(page.lines, ["early", "second", "stranded", "third", "stranded"].map((it) => `ada: ${it}`));
});

scenario("the socket ends if the fresh token is refused, too", async (link, open) => {
  link.userOf = () => undefined;
  assert.equal(await say(open(() => link.url), "hello"), 401);
});

scenario("a function for the URL that fails is asked again, unless it refuses", async (link, open) => {
  let calls = 0;
  assert.equal(await say(open(() => (calls++ ? link.url : assert.fail("offline"))), "hello"), "ok");
  assert.equal(await say(open(() => Promise.reject(new SocketError(401, "logged out"))), "hello"), 401);
});

scenario("a socket that is closed while it waits for its URL never connects", async (link, open) => {
  const closed = open(async () => link.url);
  closed.room.close();
  await say(open(async () => link.url), "hello");
  assert.deepEqual(closed.statuses, ["ended"]);
  assert.equal(link.fromServer.match(/HTTP\/1.1 101/g).length, 1);
});

/**
 * Opens a socket whose server is the test. Returns it, the values that the page gets, the frames that it sends, and a
 * function that gives it a frame.
 * @param {import("node:test").TestContext} context
 */
function withoutServer(context) {
  /** @type {any} */
  let connection;
  /** @type {any[]} */
  const got = [];
  /** @type {string[]} */
  const sent = [];
  const real = globalThis.WebSocket;
  const fake = function () {
    return (connection = { readyState: real.OPEN, send: (/** @type {string} */ frame) => sent.push(frame), close() {} });
  };
  Object.assign(globalThis, { WebSocket: fake });
  const note = (/** @type {any} */ value) => void got.push(value);
  const room = connect("http://flock.test/", {
    onSnapshot: note,
    onEvent: note,
    onItem: note,
    onSignal: (_, signal) => note(signal),
    onPresence: (present) => present.forEach(note),
  });
  Object.assign(globalThis, { WebSocket: real });
  context.after(() => room.close());
  const receive = (/** @type {string} */ data) => connection.onmessage({ data });
  receive('{"owner":"ada"}');
  return { room, got, sent, receive };
}

const LARGE = 2n ** 53n + 1n;

const FRAMES_WITH_LARGE_INTEGERS = {
  "a snapshot": [`{"start":{"snapshot":${LARGE},"present":{}}}`],
  "an event": [`{"event":${LARGE}}`],
  "a presence": [`{"presence":{"joined":{"ada":${LARGE}},"left":[]}}`],
  "an item": [`{"item":{"position":0,"value":${LARGE}}}`],
  "a signal": [`{"signal":{"user":"ada","value":${LARGE}}}`],
  "two parts": ['{"part":{"text":"{\\"event\\":90071992","last":false}}', '{"part":{"text":"54740993}","last":true}}'],
};

for (const [name, frames] of Object.entries(FRAMES_WITH_LARGE_INTEGERS)) {
  test(`a large integer in ${name} arrives as a BigInt`, (context) => {
    const { got, receive } = withoutServer(context);
    frames.forEach(receive);
    assert.deepEqual(got, [LARGE]);
  });
}

test("only unsafe integers become BigInts, and no float or text does", (context) => {
  const { got, receive } = withoutServer(context);
  const integers = `-9007199254740991,9007199254740992,"\\\\",-${LARGE},${2n ** 127n}`;
  receive(`{"event":[${integers},0.${LARGE},${LARGE}.0,1e+300,"\\":${LARGE},",{"${LARGE}":true}]}`);
  const others = [Number(`0.${LARGE}`), 2 ** 53, 1e300, `":${LARGE},`, { [`${LARGE}`]: true }];
  assert.deepEqual(got, [[1 - 2 ** 53, 2n ** 53n, "\\", -LARGE, 2n ** 127n, ...others]]);
});

test("a BigInt goes out as an integer, and comes back in an answer", async (context) => {
  const { room, sent, receive } = withoutServer(context);
  const answer = room.send({ remove: [-LARGE, 7n, `${LARGE}`] });
  const { id } = JSON.parse(sent[0]).command;
  receive(`{"ack":{"id":"${id}","ok":${LARGE}}}`);
  assert.equal(await answer, LARGE);
  room.signal(LARGE);
  const command = `{"command":{"id":"${id}","age":0,"body":{"remove":[-${LARGE},7,"${LARGE}"]}}}`;
  assert.deepEqual(sent, [command, `{"signal":${LARGE}}`]);
});

test("a number that may have been rounded goes out as a float, which no integer type reads", (context) => {
  const { room, sent } = withoutServer(context);
  room.signal([Number(LARGE), 2 ** 53 - 1, 0.5, Infinity]);
  assert.deepEqual(sent, ['{"signal":[9.007199254740992e+15,9007199254740991,0.5,null]}']);
});

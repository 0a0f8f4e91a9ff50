// The current client takes turns among the URLs in its arguments, and loses each connection with commands pending.

import assert from "node:assert/strict";
import { argv } from "node:process";

import { connect } from "../../../../../../../flock-actix/client/client.js";

setTimeout(() => assert.fail("the client hangs"), 60_000).unref();

/** @type {WebSocket[]} */
const connections = [];
globalThis.WebSocket = class extends WebSocket {
  /** @param {string} url */
  constructor(url) {
    super(url);
    connections.push(this);
  }
};

const urls = argv.slice(2);
/** @type {number[]} */
const items = [];
const meter = connect(() => urls[connections.length % urls.length], { onItem: (it) => items.push(it) });
let sent = 0;
await meter.send(sent++);
while (connections.length < 4) {
  const pending = [meter.send(sent++), meter.send(sent++)];
  connections.at(-1).close();
  await Promise.all([...pending, meter.send(sent++)]);
  await assert.rejects(meter.send(-1), { status: 422 });
}
assert.deepEqual(items, [...Array(sent).keys()]);
meter.close();

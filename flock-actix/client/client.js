// The client of Flock's WebSockets, for version 1 of their protocol. It needs no other module.
// @ts-check

const VERSION = 1;
// The server's limits.
const MAX_MESSAGE_BYTES = 64 * 1024;
const MAX_IN_FLIGHT = 32;
const MAX_WAITING = 1000;
const SIGNAL_EVERY_MS = 33;
// The server sends something every 15 s. After this long a silence, the connection is dead.
const SILENCE_MS = 40_000;
// The longest pause before the next connection doubles from the first to the last of these.
const FIRST_PAUSE_MS = 500;
const LAST_PAUSE_MS = 10_000;
// After a connection that has lasted this long, the pauses begin anew.
const STABLE_MS = 5000;
// A snapshot may come before the others have returned. Their names wait this long after the last has come.
const RETURN_MS = 1000;

const RESTART = 1012;
/** The close codes after which another connection would fail in the same way. */
const FINAL_CODES = new Map([[4400, 400], [4403, 403], [4404, 404]]);
/** The same for the statuses of the server's handler. A 404 may come from the old build in a deploy. */
const FINAL_STATUSES = [400, 401, 403, 410];

/**
 * `connecting` lasts until the first snapshot. `ended` is final.
 * @typedef {"connecting" | "live" | "reconnecting" | "ended"} Status
 */

/**
 * A place in a log.
 * @typedef {{ log: string, position: number }} Bookmark
 */

/**
 * The types of one kind of socket, as its JSON has them.
 * @typedef {{ snapshot: any, event: any, presence: any, item: any, signal: any, command: any, answer: any }} Types
 */

/**
 * @template {Types} [T=Types]
 * @typedef {object} Options
 * @property {(snapshot: T["snapshot"]) => void} [onSnapshot] Replace all that earlier snapshots and events have said.
 * @property {(event: T["event"]) => void} [onEvent] The next event after the snapshot.
 * @property {(present: Map<string, T["presence"]>) => void} [onPresence] Everybody who is present now.
 * @property {(item: T["item"], position: number) => void} [onItem] The log's next item. Each comes once.
 * @property {(position: number) => void} [onTrimmed] Missed items are gone. Drop all items; they go on from here.
 * @property {(user: string, signal: T["signal"]) => void} [onSignal] The signal of another socket.
 * @property {(status: Status, why?: SocketError) => void} [onStatus] `why` says why a connection has ended.
 * @property {number} [last] How many of the log's newest items to begin with. The default is all.
 * @property {Bookmark} [from] Begin at the `bookmark` of an earlier socket instead.
 */

/**
 * @typedef {object} Pending
 * @property {string} id
 * @property {string} body
 * @property {{ wall: number, steady: number }} [sent] When it was sent first.
 * @property {(answer: any) => void} resolve
 * @property {(error: SocketError) => void} reject
 */

/** Why a command has failed, or a connection has ended. */
export class SocketError extends Error {
  /**
   * @param {number} status As in HTTP. For a command, 504 means that it may have taken effect.
   * @param {string} text
   */
  constructor(status, text) {
    super(text);
    this.name = "SocketError";
    this.status = status;
  }
}

/**
 * Opens a socket, and keeps it open until the server refuses it or `close` is called.
 * @template {Types} [T=Types]
 * @param {string | URL} url It may be relative to the page.
 * @param {Options<T>} [options]
 * @returns {Socket<T>}
 */
export function connect(url, options = {}) {
  return new Socket(url, options);
}

/** @template {Types} [T=Types] */
export class Socket {
  /** @type {Status} */
  status = "connecting";
  /** @type {Map<string, T["presence"]>} */
  present = new Map();
  /** Where the log's next item lies. @type {Bookmark | undefined} */
  bookmark;

  #url;
  #options;
  /** @type {WebSocket | undefined} */
  #socket;
  #failures = 0;
  #liveSince = Infinity;
  /** Ends a silent connection, or the pause before the next one. @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  /** The commands without an answer, in order. @type {Pending[]} */
  #pending = [];
  /** How many of them this connection has sent. */
  #inFlight = 0;
  /** The signal that waits, as a message. @type {string | undefined} */
  #signal;
  #isSignalPaused = false;
  /** The names that the last snapshot lacked. @type {Set<string>} */
  #absent = new Set();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #absentTimer;
  #listeners = new AbortController();

  /**
   * @param {string | URL} url
   * @param {Options<T>} options
   */
  constructor(url, options) {
    this.#url = new URL(url, globalThis.location?.href);
    this.#url.protocol = this.#url.protocol.replace("ws", "http");
    this.#options = options;
    this.bookmark = options.from;
    const { signal } = this.#listeners;
    const resume = () => this.#socket || this.#open();
    // A browser may keep a page for its back button, with an open socket. The user would stay present.
    globalThis.addEventListener?.("pagehide", () => this.#drop(), { signal });
    globalThis.addEventListener?.("pageshow", resume, { signal });
    globalThis.addEventListener?.("online", resume, { signal });
    const offline = () => this.#socket && this.#reconnect(new SocketError(503, "the network is down"));
    globalThis.addEventListener?.("offline", offline, { signal });
    this.#open();
  }

  /**
   * Sends a command, also across lost connections. Resolves with its answer, after the events that it has caused.
   * Rejects with a `SocketError`.
   * @param {T["command"]} command
   * @returns {Promise<T["answer"]>}
   */
  send(command) {
    return new Promise((resolve, reject) => {
      const body = JSON.stringify(command) ?? "null";
      if (this.status === "ended") throw new SocketError(410, "the socket has ended");
      if (this.#pending.length >= MAX_WAITING) throw new SocketError(429, "too many commands are waiting");
      if (isTooLarge(body)) throw new SocketError(413, "the command has more than 64 KiB");
      // `crypto.randomUUID` would need HTTPS.
      const id = [...crypto.getRandomValues(new BigUint64Array(2))].map((it) => it.toString(36)).join("-");
      this.#pending.push({ id, body, resolve, reject });
      this.#flush();
    });
  }

  /**
   * Tells the other sockets about a passing state, such as a cursor. Call it as often as you like: up to 30 signals
   * go out in a second, and a newer one replaces the one that waits.
   * @param {T["signal"]} signal
   */
  signal(signal) {
    const message = JSON.stringify({ signal: signal ?? null });
    if (isTooLarge(message)) throw new SocketError(413, "the signal is too large");
    this.#signal = message;
    this.#flush();
  }

  /** Ends the socket. Commands without an answer are rejected. */
  close() {
    this.#end(new SocketError(410, "the socket was closed"));
  }

  #open() {
    const url = new URL(this.#url);
    url.protocol = url.protocol.replace("http", "ws");
    url.hash = "";
    const socket = (this.#socket = new WebSocket(url));
    let hasOpened = false;
    this.#watchSilence();
    socket.onopen = () => {
      hasOpened = true;
      socket.send(JSON.stringify({ hello: { version: VERSION, last: this.#options.last, from: this.bookmark } }));
      this.#flush();
    };
    socket.onmessage = ({ data }) => {
      this.#watchSilence();
      this.#receive(JSON.parse(data));
    };
    socket.onclose = (event) => {
      this.#onClose(event);
      if (!hasOpened) this.#askWhy();
    };
  }

  /** @param {{ code: number, reason: string }} close */
  #onClose({ code, reason }) {
    const status = FINAL_CODES.get(code);
    if (status) return this.#end(new SocketError(status, reason));
    if (code === RESTART && this.status === "live") this.#failures = 0;
    this.#reconnect(new SocketError(503, reason || "the connection is lost"));
  }

  /** A browser hides the status of a failed handshake, but not that of an ordinary request. */
  async #askWhy() {
    try {
      const signal = AbortSignal.timeout(SILENCE_MS);
      // The handshake has sent the cookies, also to another origin.
      const response = await fetch(this.#url, { cache: "no-store", credentials: "include", signal });
      const isText = response.headers.get("content-type")?.startsWith("text/plain");
      const text = (isText && (await response.text()).trim()) || `the server answers with ${response.status}`;
      if (this.status !== "reconnecting") return;
      const why = new SocketError(response.status, text);
      if (FINAL_STATUSES.includes(why.status)) this.#end(why);
      // One failure may have passed before this request.
      else if (this.#failures > 1) this.#options.onStatus?.(this.status, why);
    } catch {
      // The server is away, and the next connection is planned already.
    }
  }

  #watchSilence() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#reconnect(new SocketError(503, "the server is silent")), SILENCE_MS);
  }

  #drop() {
    clearTimeout(this.#timer);
    if (this.#socket) this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket?.close();
    this.#socket = undefined;
    this.#inFlight = 0;
  }

  /** @param {SocketError} why */
  #reconnect(why) {
    this.#drop();
    if (performance.now() - this.#liveSince > STABLE_MS) this.#failures = 0;
    this.#liveSince = Infinity;
    // The jitter keeps the clients of a dead server from all coming back at once.
    const pause = Math.random() * Math.min(FIRST_PAUSE_MS * 2 ** this.#failures++, LAST_PAUSE_MS);
    this.#timer = setTimeout(() => this.#open(), pause);
    this.#setStatus("reconnecting", why);
  }

  /** @param {SocketError} why */
  #end(why) {
    if (this.status === "ended") return;
    this.#drop();
    this.#listeners.abort();
    clearTimeout(this.#absentTimer);
    for (const { sent, reject } of this.#pending.splice(0)) {
      reject(sent ? new SocketError(504, `${why.message}; the command may have taken effect`) : why);
    }
    this.#setStatus("ended", why);
  }

  /**
   * @param {Status} status
   * @param {SocketError} [why]
   */
  #setStatus(status, why) {
    if (status === this.status) return;
    this.status = status;
    this.#options.onStatus?.(status, why);
  }

  #flush() {
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    for (const command of this.#pending.slice(this.#inFlight, MAX_IN_FLIGHT)) {
      const { wall, steady } = (command.sent ??= { wall: Date.now(), steady: performance.now() });
      // The first clock can be set back, and the second may stand still while the computer sleeps.
      const age = Math.ceil(Math.max(Date.now() - wall, performance.now() - steady));
      this.#socket.send(`{"command":{"id":"${command.id}","age":${age},"body":${command.body}}}`);
      this.#inFlight++;
    }
    if (this.#signal && !this.#isSignalPaused) {
      this.#socket.send(this.#signal);
      this.#signal = undefined;
      this.#isSignalPaused = true;
      setTimeout(() => {
        this.#isSignalPaused = false;
        this.#flush();
      }, SIGNAL_EVERY_MS);
    }
  }

  /**
   * Each case changes the socket's own state first, because the user's function may throw.
   * @param {Record<string, any>} message
   */
  #receive(message) {
    const [[kind, content]] = Object.entries(message);
    const options = this.#options;
    switch (kind) {
      case "start":
        this.#liveSince = Math.min(this.#liveSince, performance.now());
        this.#replacePresent(content.present);
        try {
          options.onSnapshot?.(content.snapshot);
        } finally {
          if (this.#socket) this.#setStatus("live");
        }
        return this.#socket && options.onPresence?.(this.present);
      case "event":
        return options.onEvent?.(content);
      case "presence":
        if (Object.keys(content.joined).some((name) => this.#absent.has(name))) this.#waitForAbsent();
        this.#changePresent(content.joined, content.left);
        return options.onPresence?.(this.present);
      case "log":
        this.bookmark = { log: content.id, position: content.position };
        return content.trimmed ? options.onTrimmed?.(content.position) : undefined;
      case "item":
        this.bookmark &&= { log: this.bookmark.log, position: content.position + 1 };
        return options.onItem?.(content.value, content.position);
      case "signal":
        return options.onSignal?.(content.user, content.value);
      case "ack":
        return this.#settle(content);
      case "close":
        return this.#onClose(content);
      case "problem":
        return console.warn(`flock: ${content}`);
    }
  }

  /** @param {{ id: string, ok?: any, error?: { status: number, text: string } }} ack */
  #settle({ id, ok, error }) {
    const [command] = this.#pending;
    if (command?.id !== id) return;
    this.#pending.shift();
    this.#inFlight--;
    if (error) command.reject(new SocketError(error.status, error.text));
    else command.resolve(ok);
    this.#flush();
  }

  /** @param {Record<string, T["presence"]>} present */
  #replacePresent(present) {
    this.#absent = new Set(this.present.keys());
    this.#changePresent(present, []);
    this.#waitForAbsent();
  }

  #waitForAbsent() {
    clearTimeout(this.#absentTimer);
    this.#absentTimer = setTimeout(() => {
      if (!this.#absent.size) return;
      this.#changePresent({}, [...this.#absent]);
      this.#options.onPresence?.(this.present);
    }, RETURN_MS);
  }

  /**
   * Makes a new map, so that frameworks see the change.
   * @param {Record<string, T["presence"]>} joined
   * @param {string[]} left
   */
  #changePresent(joined, left) {
    this.present = new Map([...this.present, ...Object.entries(joined)]);
    left.forEach((name) => this.present.delete(name));
    [...left, ...Object.keys(joined)].forEach((name) => this.#absent.delete(name));
  }
}

/**
 * Leaves room for the rest of the message.
 * @param {string} json
 */
function isTooLarge(json) {
  return new TextEncoder().encode(json).length > MAX_MESSAGE_BYTES - 128;
}

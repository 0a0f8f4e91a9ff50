// The client of Flock's WebSockets, for version 1 of their protocol. It needs no other module.
// @ts-check

const VERSION = 1;
// The server's limits.
const MAX_MESSAGE_BYTES = 64 * 1024;
const MAX_IN_FLIGHT = 32;
const MAX_WAITING = 1000;
const SIGNAL_EVERY_MS = 33;
// From this age on, the server knows that a command was sent before.
const MIN_REPEAT_AGE_MS = 2;
// The server sends something every 15 s. After this long a silence, the connection is dead.
const SILENCE_MS = 40_000;
// The longest pause before the next connection doubles from the first to the last of these.
const FIRST_PAUSE_MS = 500;
const LAST_PAUSE_MS = 10_000;
// After a connection that has lasted this long, the pauses begin anew.
const STABLE_MS = 5000;
// A snapshot may come before the others have returned. Their names wait this long after the last has come.
const RETURN_MS = 1000;

const LOST = 1006;
const RESTART = 1012;
/** Tells the server that this client will send its commands again. */
const WILL_RETURN = 4000;
/** The close codes after which another connection would fail in the same way. */
const FINAL_CODES = new Map([[4400, 400], [4403, 403], [4404, 404], [4409, 409]]);
/** The same for the statuses of the server's handler. A 404 may come from the old build in a deploy. */
const FINAL_STATUSES = [400, 401, 403, 410];
const UNAUTHORIZED = 401;
/** The server expects to refuse the handshake, because the page's origin isn't its host. */
const OTHER_HOST = 421;
const NO_WEBSOCKET = "there is no WebSocket here; connect in the browser, or in Node.js 26 or later";

/**
 * `connecting` lasts until the first snapshot or failure. `ended` is final.
 * @typedef {"connecting" | "live" | "reconnecting" | "ended"} Status
 */

/**
 * A place in a log.
 * @typedef {{ log: string, position: number }} Bookmark
 */

/**
 * The types of one kind of socket, as its JSON has them. Leave out those that it doesn't carry.
 * @typedef {{ snapshot: any, event: any, presence: any, item: any, signal: any, command: any, answer: any }} Types
 */

/**
 * A URL, which may be relative to the page, or a function that gives one for each request. `refused` says that the
 * server has answered the last one with 401.
 * @typedef {string | URL | ((last: { refused: boolean }) => string | URL | Promise<string | URL>)} Address
 */

/**
 * @template {Partial<Types>} [T=Types]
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
 * @template {Partial<Types>} [T=Types]
 * @param {Address} url
 * @param {Options<T>} [options]
 * @returns {Socket<T>}
 */
export function connect(url, options = {}) {
  return new Socket(url, options);
}

/** @template {Partial<Types>} [T=Types] */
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
  /** Stands for the connection that is open or on its way. @type {symbol | undefined} */
  #attempt;
  /** How many handshakes have succeeded. */
  #opened = 0;
  #wasRefused = false;
  /** The server names the user by a tag, and refuses a connection for another. @type {{ salt: string, tag?: string }} */
  #owner = { salt: randomId() };
  /** Commands wait for this connection's first message, so that none goes out before its user is known. */
  #isWelcome = false;
  /** The beginning of a large message. */
  #parts = "";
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
   * @param {Address} url
   * @param {Options<T>} options
   */
  constructor(url, options) {
    this.#url = typeof url === "function" ? url : httpUrl(url);
    this.#options = options;
    this.bookmark = options.from;
    // Vue calls methods on a proxy, which has no private fields.
    for (const name of /** @type {const} */ (["send", "signal", "close"])) {
      Object.defineProperty(this, name, { value: this[name].bind(this), writable: true, configurable: true });
    }
    const { signal } = this.#listeners;
    const resume = () => this.#attempt || this.#open();
    // With an open socket, the user would stay present.
    whenPageIsCached(() => this.#drop(), signal);
    globalThis.addEventListener?.("pageshow", resume, { signal });
    globalThis.addEventListener?.("online", resume, { signal });
    const offline = () => this.#socket && this.#reconnect(new SocketError(503, "the network is down"));
    globalThis.addEventListener?.("offline", offline, { signal });
    // Not at once, because the function may use the result of `connect`.
    queueMicrotask(() => this.status === "connecting" && options.onStatus?.(this.status));
    try {
      this.#open();
    } catch (error) {
      // The caller gets no socket to close.
      this.status = "ended";
      this.#drop();
      this.#listeners.abort();
      throw error;
    }
  }

  /**
   * Sends a command, also across lost connections. Resolves with its answer, after the events that it has caused.
   * Rejects with a `SocketError`. It waits in the page while there is no connection, or 32 others are unanswered.
   * @param {T["command"]} command
   * @returns {Promise<T["answer"]>}
   */
  send(command) {
    return new Promise((resolve, reject) => {
      const body = stringify(command);
      if (this.status === "ended") throw new SocketError(410, "the socket has ended");
      if (this.#pending.length >= MAX_WAITING) throw new SocketError(429, "too many commands are waiting");
      if (isTooLarge(body)) throw new SocketError(413, "the command has more than 64 KiB");
      this.#pending.push({ id: randomId(), body, resolve, reject });
      this.#flush();
    });
  }

  /**
   * Tells the other sockets about a passing state, such as a cursor. Call it as often as you like: up to 30 signals
   * go out in a second, and a newer one replaces the one that waits.
   * @param {T["signal"]} signal
   */
  signal(signal) {
    const message = stringify({ signal: signal ?? null });
    if (isTooLarge(message)) throw new SocketError(413, "the signal is too large");
    this.#signal = message;
    this.#flush();
  }

  /** Ends the socket. Commands without an answer are rejected, but the server still runs those that have gone out. */
  close() {
    this.#end(new SocketError(410, "the socket was closed"));
  }

  #open() {
    const attempt = (this.#attempt = Symbol());
    const refused = this.#wasRefused;
    this.#watchSilence();
    if (this.#url instanceof URL) return this.#dial(this.#url, refused);
    this.#freshUrl(refused)
      .then((url) => attempt === this.#attempt && this.#dial(url, refused))
      .catch((error) => {
        if (attempt !== this.#attempt) return;
        if (error instanceof SocketError && FINAL_STATUSES.includes(error.status)) this.#end(error);
        else this.#reconnect(new SocketError(503, `the function for the URL has failed: ${error}`));
      });
  }

  /** @param {boolean} refused */
  async #freshUrl(refused) {
    return this.#url instanceof URL ? this.#url : httpUrl(await this.#url({ refused }));
  }

  /**
   * @param {URL} url
   * @param {boolean} refused Whether this is the second try after a 401.
   */
  #dial(url, refused) {
    // Not earlier, because the function for the URL may load a substitute.
    if (!globalThis.WebSocket) throw new SocketError(400, NO_WEBSOCKET);
    const socket = (this.#socket = new WebSocket(url.href.replace(/^http/, "ws")));
    const opened = this.#opened;
    // One 401 renews the token once, even if the server is away now.
    if (refused) this.#wasRefused = false;
    socket.onopen = () => {
      this.#opened++;
      const hello = { version: VERSION, last: this.#options.last, from: this.bookmark, owner: this.#owner, parts: true };
      socket.send(JSON.stringify({ hello }));
    };
    socket.onmessage = ({ data }) => {
      this.#watchSilence();
      this.#isWelcome = true;
      try {
        this.#receive(data);
      } finally {
        this.#flush();
      }
    };
    /** @param {{ code: number, reason: string }} close */
    const onClose = (close) => {
      if (opened === this.#opened) this.#askWhy(refused);
      this.#onClose(close);
    };
    socket.onclose = onClose;
    // After a failed handshake, Node.js reports no `close`.
    socket.onerror = () => onClose({ code: LOST, reason: "" });
  }

  /** @param {{ code: number, reason: string }} close */
  #onClose({ code, reason }) {
    const status = FINAL_CODES.get(code);
    if (status) return this.#end(new SocketError(status, reason));
    if (code === RESTART && this.status === "live") this.#failures = 0;
    this.#reconnect(new SocketError(503, reason || "the connection is lost"));
  }

  /**
   * A browser hides the status of a failed handshake, but not that of an ordinary request.
   * @param {boolean} refused
   */
  async #askWhy(refused) {
    const opened = this.#opened;
    // The handshake may have used up its URL's token. If the server is away, the next connection is planned already.
    const why = await this.#freshUrl(false).then(fetchRefusal).catch(() => undefined);
    if (!why || this.status !== "reconnecting" || opened !== this.#opened) return;
    this.#wasRefused = why.status === UNAUTHORIZED;
    if (this.#wasRefused && !refused && typeof this.#url === "function") return;
    if (FINAL_STATUSES.includes(why.status)) return this.#end(why);
    // One failure may have passed before this request.
    if (this.#failures <= 1) return;
    // If a handshake has ever succeeded, the proxy treats it differently from this request.
    if (why.status === OTHER_HOST && !opened) this.#end(why);
    else this.#options.onStatus?.(this.status, why);
  }

  #watchSilence() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#reconnect(new SocketError(503, "the server is silent")), SILENCE_MS);
  }

  /** @param {number} [code] */
  #drop(code) {
    clearTimeout(this.#timer);
    const socket = this.#socket;
    if (socket) socket.onopen = socket.onmessage = socket.onclose = socket.onerror = null;
    socket?.close(code);
    this.#socket = this.#attempt = undefined;
    this.#isWelcome = false;
    this.#parts = "";
    this.#inFlight = 0;
  }

  /** @param {SocketError} why */
  #reconnect(why) {
    this.#drop(WILL_RETURN);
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
    if (!this.#isWelcome || this.#socket?.readyState !== WebSocket.OPEN) return;
    for (const command of this.#pending.slice(this.#inFlight, MAX_IN_FLIGHT)) {
      const age = command.sent ? ageOfRepeat(command.sent) : 0;
      command.sent ??= { wall: Date.now(), steady: performance.now() };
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
   * @param {string} json
   * @returns {void}
   */
  #receive(json) {
    const [[kind, content]] = Object.entries(parse(json));
    const options = this.#options;
    switch (kind) {
      case "owner":
        this.#owner.tag ??= content;
        return;
      case "part": {
        const text = this.#parts + content.text;
        this.#parts = content.last ? "" : text;
        return content.last ? this.#receive(text) : undefined;
      }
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
 * Calls `action` when the browser keeps the page for its back button, but after the page's own listeners for `pagehide`
 * and `visibilitychange`, which may still send commands. Browsers differ in the order of these two events.
 * @param {() => void} action
 * @param {AbortSignal} signal
 */
function whenPageIsCached(action, signal) {
  if (!globalThis.document || !globalThis.addEventListener) return;
  let isLeaving = false;
  /** @param {Event} event */
  const listener = (event) => {
    if ("persisted" in event) isLeaving = event.type === "pagehide" && Boolean(event.persisted);
    if (isLeaving && document.hidden) return action();
    // Listeners run in the order in which they were added.
    const next = event.type === "pagehide" ? "visibilitychange" : "pagehide";
    removeEventListener(next, listener);
    addEventListener(next, listener, { signal });
  };
  for (const type of ["pagehide", "pageshow", "visibilitychange"]) addEventListener(type, listener, { signal });
}

/** @param {{ wall: number, steady: number }} sent */
function ageOfRepeat({ wall, steady }) {
  // The first clock can be set back, and the second may stand still while the computer sleeps.
  return Math.ceil(Math.max(Date.now() - wall, performance.now() - steady, MIN_REPEAT_AGE_MS));
}

/** @param {URL} url */
async function fetchRefusal(url) {
  const signal = AbortSignal.timeout(SILENCE_MS);
  // The handshake has sent the page's origin, and the cookies, also to another origin.
  const response = await fetch(url, { cache: "no-store", credentials: "include", referrerPolicy: "origin", signal });
  const isText = response.headers.get("content-type")?.startsWith("text/plain");
  const text = (isText && (await response.text()).trim()) || `the server answers with ${response.status}`;
  return new SocketError(response.status, text);
}

/** @param {string | URL} address */
function httpUrl(address) {
  const url = new URL(address, globalThis.location?.href);
  url.protocol = url.protocol.replace("ws", "http");
  url.hash = "";
  return url;
}

/** `crypto.randomUUID` would need HTTPS. */
function randomId() {
  return [...crypto.getRandomValues(new BigUint64Array(2))].map((it) => it.toString(36)).join("-");
}

/**
 * Like `JSON.parse`, but an integer that a number can't tell from its neighbours becomes a `BigInt`. It passes through
 * `JSON.parse` as a text with a random prefix, because older browsers don't show a reviver the digits.
 * @param {string} json
 * @returns {any}
 */
function parse(json) {
  if (!/\d{16}/.test(json)) return JSON.parse(json);
  const prefix = randomId();
  let isInText = false;
  const quoted = json.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') isInText = !isInText;
    const isLarge = !isInText && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
    return isLarge ? `"${prefix}${token}"` : token;
  });
  return JSON.parse(quoted, (_, value) =>
    typeof value === "string" && value.startsWith(prefix) ? BigInt(value.slice(prefix.length)) : value,
  );
}

/**
 * Like `JSON.stringify`, but writes a `BigInt` as an integer. A number that may have been rounded is written as a
 * float, so that the server doesn't take it for an id.
 * @param {unknown} message
 */
function stringify(message) {
  let prefix = "";
  const json = JSON.stringify(message, (_, value) => {
    const mayBeRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
    if (!mayBeRounded && typeof value !== "bigint") return value;
    prefix ||= randomId();
    return prefix + (mayBeRounded ? value.toExponential() : value);
  });
  return prefix ? json.replace(new RegExp(`"${prefix}([^"]+)"`, "g"), "$1") : (json ?? "null");
}

/**
 * Leaves room for the rest of the message.
 * @param {string} json
 */
function isTooLarge(json) {
  return new TextEncoder().encode(json).length > MAX_MESSAGE_BYTES - 128;
}

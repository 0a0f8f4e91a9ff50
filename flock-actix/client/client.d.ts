export type Status = "connecting" | "live" | "reconnecting" | "ended";
export type Bookmark = {
    log: string;
    position: number;
};
export type Types = {
    snapshot: any;
    event: any;
    presence: any;
    item: any;
    signal: any;
    command: any;
    answer: any;
};
export type Address = string | URL | ((last: {
    refused: boolean;
}) => string | URL | Promise<string | URL>);
export type Options<T extends Partial<Types> = Types> = {
    /**
     * Replace all that earlier snapshots and events have said.
     */
    onSnapshot?: (snapshot: T["snapshot"]) => void;
    /**
     * The next event after the snapshot.
     */
    onEvent?: (event: T["event"]) => void;
    /**
     * Everybody who is present now.
     */
    onPresence?: (present: Map<string, T["presence"]>) => void;
    /**
     * The log's next item. Each comes once.
     */
    onItem?: (item: T["item"], position: number) => void;
    /**
     * Missed items are gone. Drop all items; they go on from here.
     */
    onTrimmed?: (position: number) => void;
    /**
     * The signal of another socket.
     */
    onSignal?: (user: string, signal: T["signal"]) => void;
    /**
     * `why` says why a connection has ended.
     */
    onStatus?: (status: Status, why?: SocketError) => void;
    /**
     * How many of the log's newest items to begin with. The default is all.
     */
    last?: number;
    /**
     * Begin at the `bookmark` of an earlier socket instead.
     */
    from?: Bookmark;
};
export type Pending = {
    id: string;
    body: string;
    /**
     * When it was sent first.
     */
    sent?: {
        wall: number;
        steady: number;
    };
    resolve: (answer: any) => void;
    reject: (error: SocketError) => void;
};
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
export declare class SocketError extends Error {
    status: number;
    /**
     * @param {number} status As in HTTP. For a command, 504 means that it may have taken effect.
     * @param {string} text
     */
    constructor(status: number, text: string);
}
/**
 * Opens a socket, and keeps it open until the server refuses it or `close` is called.
 * @template {Partial<Types>} [T=Types]
 * @param {Address} url
 * @param {Options<T>} [options]
 * @returns {Socket<T>}
 */
export declare function connect<T extends Partial<Types> = Types>(url: Address, options?: Options<T>): Socket<T>;
/** @template {Partial<Types>} [T=Types] */
export declare class Socket<T extends Partial<Types> = Types> {
    #private;
    /** @type {Status} */
    status: Status;
    /** @type {Map<string, T["presence"]>} */
    present: Map<string, T["presence"]>;
    /** Where the log's next item lies. @type {Bookmark | undefined} */
    bookmark: Bookmark | undefined;
    /**
     * @param {Address} url
     * @param {Options<T>} options
     */
    constructor(url: Address, options: Options<T>);
    /**
     * Sends a command, also across lost connections. Resolves with its answer, after the events that it has caused.
     * Rejects with a `SocketError`. It waits in the page while there is no connection, or 32 others are unanswered.
     * @param {T["command"]} command
     * @returns {Promise<T["answer"]>}
     */
    send(command: T["command"]): Promise<T["answer"]>;
    /**
     * Tells the other sockets about a passing state, such as a cursor. Call it as often as you like: up to 30 signals
     * go out in a second, and a newer one replaces the one that waits.
     * @param {T["signal"]} signal
     */
    signal(signal: T["signal"]): void;
    /** Ends the socket. Commands without an answer are rejected, but the server still runs those that have gone out. */
    close(): void;
}

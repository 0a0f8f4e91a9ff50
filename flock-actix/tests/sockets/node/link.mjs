// The way from a client to a room of its own. It stands in for the login, and can lose data.

import { once } from "node:events";
import net from "node:net";
import { env } from "node:process";

let rooms = 0;

export class Link {
  /** Gives the user of a request. @type {(token: string | undefined) => string | undefined} */
  userOf = () => "ada";
  /** Whether the server's frames get lost. */
  isDeaf = false;
  /** All that the server has sent. */
  fromServer = "";
  url = "";
  /** @type {net.Socket[]} */
  #ends = [];

  static async start() {
    const link = new Link();
    const listener = net.createServer((page) => link.#carry(page)).listen(0, "127.0.0.1");
    await once(listener.unref(), "listening");
    link.url = `http://127.0.0.1:${listener.address().port}/rooms/${++rooms}`;
    return link;
  }

  /** Breaks the open connections. Later ones work. */
  cut() {
    this.#ends.splice(0).forEach((it) => it.destroy());
    this.isDeaf = false;
  }

  /** @param {net.Socket} page */
  #carry(page) {
    const server = net.connect(env.SOCKETS_SERVER);
    for (const [end, other] of [[page, server], [server, page]]) {
      this.#ends.push(end.setEncoding("latin1").on("error", () => {}).on("close", () => other.end()));
    }
    page.on("data", (data) => {
      const user = data.startsWith("GET /") && this.userOf(data.match(/token=(\w+)/)?.[1]);
      server.write(user ? data.replace("\r\n", `\r\ncookie: user=${user}\r\n`) : data, "latin1");
    });
    server.on("data", (data) => {
      this.fromServer += data;
      if (!this.isDeaf || data.startsWith("HTTP/")) page.write(data, "latin1");
    });
  }
}

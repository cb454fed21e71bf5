/**
 * Connects a browser's WebSocket to an exec process. The exec is started with an ordinary Engine API
 * request, so the same access rules and forwarding apply as for `docker exec`.
 */
import { type IncomingMessage, request } from "node:http";
import { type Duplex, duplexPair } from "node:stream";
import { json } from "node:stream/consumers";
import { errorMessage } from "../lib/errors.ts";

/** Returns the exec ID in the URL of a shell's WebSocket, or null for any other URL. */
export function parseShellUrl(url: string): string | null {
  return /^\/shell\/([0-9a-f]{64})$/.exec(url)?.[1] ?? null;
}

/**
 * Starts the exec and copies bytes in both directions. Errors are written to the terminal. The
 * node ends the shell and its children when the connection closes.
 */
export function connectShell(
  browser: Duplex,
  execId: string,
  serveConnection: (connection: Duplex) => void,
): void {
  const [client, server] = duplexPair();
  const close = () => {
    for (const stream of [client, server, browser]) stream.destroy();
  };
  const fail = (message: string) => browser.end(`${message}\r\n`).resume();
  browser.on("error", close).on("end", close).on("close", close);
  server.on("error", () => {});
  // The API destroys its side when the node disconnects or the user's rights change. The browser
  // still receives the buffered output.
  server.on("close", () => {
    browser.unpipe(client).resume();
    client.push(null);
  });
  serveConnection(server);
  const body = JSON.stringify({ Tty: true });
  request({
    method: "POST",
    path: `/exec/${execId}/start?hangUp=true`,
    createConnection: () => client,
    headers: {
      connection: "Upgrade",
      upgrade: "tcp",
      "content-type": "application/json",
      "content-length": body.length,
    },
  })
    .on("error", (error) => browser.writable && fail(errorMessage(error)))
    .on("response", (response: IncomingMessage) => {
      const fallback = {
        message: `starting the process failed with status ${response.statusCode}`,
      };
      void json(response)
        .catch(() => fallback)
        .then((error) => browser.writable && fail((error as typeof fallback).message));
    })
    .on("upgrade", (_response, process: Duplex, head: Buffer) => {
      if (head.length > 0) browser.write(head);
      process.on("error", close);
      browser.pipe(process).pipe(browser);
    })
    .end(body);
}

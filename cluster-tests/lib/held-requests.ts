/** Requests whose connections stay open, so that a test can wait for the server to close them. */
import { request as plainRequest } from "node:http";
import { type RequestOptions, request as tlsRequest } from "node:https";
import type { Duplex } from "node:stream";

export interface HeldRequest {
  readonly status: number;
  /** Resolves with the body that was received when the connection closes. */
  readonly closed: Promise<string>;
  close(): void;
}

/** Resolves when the response's headers have arrived. The server's certificate is not verified. */
export function hold(url: string, options: RequestOptions = {}): Promise<HeldRequest> {
  const request = url.startsWith("https:") ? tlsRequest : plainRequest;
  return new Promise((resolve, reject) => {
    const outgoing = request(url, { agent: false, rejectUnauthorized: false, ...options });
    const answer = (status: number, body: NodeJS.ReadableStream, socket: Duplex) => {
      let text = "";
      body
        .on("error", () => {})
        .on("data", (piece) => {
          text += String(piece);
        });
      const closed = new Promise<string>((done) => socket.once("close", () => done(text)));
      resolve({ status, closed, close: () => socket.destroy() });
    };
    outgoing.on("error", reject);
    outgoing.on("upgrade", (_response, socket) => answer(101, socket, socket));
    outgoing.on("response", (response) =>
      answer(response.statusCode ?? 0, response, response.socket),
    );
    outgoing.end();
  });
}

/** Returns the response status of a request, and closes its connection. */
export async function statusOf(url: string, options: RequestOptions = {}): Promise<number> {
  const held = await hold(url, options);
  held.close();
  return held.status;
}

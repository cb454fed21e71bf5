/** Sends one request to the Engine API on a Unix socket. */
import { type Agent, request } from "node:http";

export interface ApiRequest {
  readonly socket: string;
  readonly method: string;
  readonly path: string;
  /** A buffer or a string is sent unchanged, and any other value as JSON. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** How long the daemon may stay silent, in milliseconds. */
  readonly timeoutMs: number;
  readonly agent?: Agent;
}

export interface ApiAnswer {
  readonly status: number;
  readonly text: string;
  /** The `message` field of a Docker error, or else the raw body. */
  readonly message: string;
}

/** Resolves with the response, whatever its status. Rejects if there is no complete response. */
export async function sendRequest(wanted: ApiRequest): Promise<ApiAnswer> {
  const { socket, method, path, body, timeoutMs, agent } = wanted;
  const bytes = Buffer.isBuffer(body) || typeof body === "string" ? body : JSON.stringify(body);
  const headers = {
    ...(body !== undefined && {
      "Content-Type": "application/json",
      "Content-Length": String(Buffer.byteLength(bytes)),
    }),
    ...wanted.headers,
  };
  return await new Promise((resolve, reject) => {
    const options = { socketPath: socket, method, path, headers, agent, timeout: timeoutMs };
    const outgoing = request(options, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk) => {
        text += chunk;
      });
      response.on("error", reject).once("end", () => {
        resolve({ status: response.statusCode ?? 0, text, message: findMessage(text) });
      });
    });
    outgoing.once("timeout", () =>
      outgoing.destroy(new Error(`${method} ${path} on ${socket}: no answer in ${timeoutMs} ms`)),
    );
    outgoing.on("error", reject).end(bytes);
  });
}

function findMessage(text: string): string {
  // Lists are polled often, and can be large.
  if (!text.startsWith("{")) return text;
  try {
    const { message } = JSON.parse(text) as { message?: unknown };
    return typeof message === "string" ? message : text;
  } catch (error) {
    // Some responses, such as JSON streams, are not a single JSON document.
    if (error instanceof SyntaxError) return text;
    throw error;
  }
}

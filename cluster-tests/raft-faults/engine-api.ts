/** Sends an Engine API request and classifies its outcome as answered, never sent, or unknown. */
import { type Agent, request } from "node:http";

export type Answer =
  | { readonly kind: "answered"; readonly status: number; readonly text: string }
  /** No part of the request reached the daemon. */
  | { readonly kind: "never-sent"; readonly why: string }
  /** The daemon may have executed the request, may still execute it, or may never do so. */
  | { readonly kind: "unknown"; readonly why: string };

/**
 * The error codes of a failed connection attempt: nothing is listening, the socket is missing, or
 * its backlog is full.
 */
const neverConnected = new Set(["ECONNREFUSED", "ENOENT", "EAGAIN"]);

export interface EngineRequest {
  readonly socket: string;
  readonly agent: Agent;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly body: unknown;
  /** The request timeout, in milliseconds. */
  readonly timeoutMs: number;
}

/** Sends the request. Never rejects. */
export async function ask(wanted: EngineRequest): Promise<Answer> {
  const bytes = wanted.body === null ? null : JSON.stringify(wanted.body);
  return await new Promise<Answer>((resolve) => {
    const outgoing = request(
      {
        socketPath: wanted.socket,
        agent: wanted.agent,
        method: wanted.method,
        path: `/v1.41${wanted.path}`,
        headers:
          bytes === null
            ? {}
            : { "Content-Type": "application/json", "Content-Length": Buffer.byteLength(bytes) },
      },
      (response) => {
        let text = "";
        response.on("data", (chunk) => {
          text += String(chunk);
        });
        response.once("error", (error) => finish({ kind: "unknown", why: String(error) }));
        response.once("end", () => {
          finish({ kind: "answered", status: response.statusCode ?? 0, text });
        });
      },
    );
    const timer = setTimeout(() => {
      finish({ kind: "unknown", why: `no answer in ${wanted.timeoutMs} ms` });
      outgoing.destroy();
    }, wanted.timeoutMs);
    const finish = (answer: Answer): void => {
      clearTimeout(timer);
      resolve(answer);
    };
    outgoing.on("error", (error: NodeJS.ErrnoException) => {
      const kind = neverConnected.has(error.code ?? "") ? "never-sent" : "unknown";
      finish({ kind, why: String(error) });
    });
    outgoing.end(bytes ?? undefined);
  });
}

/**
 * Returns the body of a response with the expected status. Otherwise throws an error that describes
 * the outcome.
 */
export function bodyOf(answer: Answer, doing: string, status = 200): string {
  if (answer.kind !== "answered") throw new Error(`${doing}: ${answer.kind}: ${answer.why}`);
  if (answer.status !== status) throw new Error(`${doing}: ${answer.status} ${answer.text}`);
  return answer.text;
}

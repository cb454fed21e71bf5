/** Sends an Engine API request and classifies its outcome as answered, never sent, or unknown. */
import { type ApiRequest, sendRequest } from "../lib/api-request.ts";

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

/** Sends the request, which has no body if `body` is null. Never rejects. */
export async function ask({ path, body, ...rest }: ApiRequest): Promise<Answer> {
  try {
    const answer = await sendRequest({ ...rest, path: `/v1.41${path}`, body: body ?? undefined });
    return { kind: "answered", status: answer.status, text: answer.text };
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    return { kind: neverConnected.has(code) ? "never-sent" : "unknown", why: String(error) };
  }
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

/**
 * Sends responses: JSON with Docker's exact content type, and streams that flush immediately and
 * end when the client disconnects.
 */

import { once } from "node:events";
import type { FastifyReply, FastifyRequest } from "fastify";
import { AssertionError } from "../lib/assert.ts";
import { type ErrorCode, httpStatusForCode, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import type { Log } from "../lib/log.ts";
import { toErrorBody } from "./error-body.ts";
import { findUser } from "./request-scope.ts";

/**
 * The content type must have no charset parameter. Otherwise the Docker CLI prints errors as raw
 * JSON.
 */
export const jsonType = "application/json";

/** Sends `body` as JSON. */
export function sendJson(reply: FastifyReply, body: unknown, status = 200): FastifyReply {
  return sendJsonText(reply, JSON.stringify(body), status);
}

/** Sends JSON that is already serialized. */
export function sendJsonText(reply: FastifyReply, text: string, status = 200): FastifyReply {
  // Send a Buffer, because Fastify adds a charset to JSON strings.
  return reply
    .code(status)
    .header("content-type", jsonType)
    .send(Buffer.from(`${text}\n`));
}

/** Adds warnings to a response that has no body in Docker, whose clients ignore one. */
export function sendWarnings(reply: FastifyReply, warnings: readonly string[]): FastifyReply {
  return warnings.length === 0 ? sendEmpty(reply, 200) : sendJson(reply, { Warnings: warnings });
}

/** Sends a response without a body. */
export function sendEmpty(reply: FastifyReply, status: number): FastifyReply {
  return reply.code(status).send();
}

/**
 * Sends an error in Docker's format, with its code and its diagnosis.
 * An error that is not a ShoalError indicates a bug and is
 * logged.
 */
export function sendFailure(reply: FastifyReply, error: unknown, log: Log): FastifyReply {
  if (error instanceof ShoalError) {
    const body = toErrorBody(error, findUser(reply.request));
    return sendJson(reply, body, httpStatusForCode(error.code));
  }
  const status = error instanceof AssertionError ? 500 : getErrorStatus(error);
  // A client disconnect aborts the request body or cancels the pending work. Neither is a bug.
  const isCanceled = error instanceof Error && error.name === "AbortError";
  const isDisconnect = isCanceled || (error !== null && error === reply.request.raw.errored);
  if (status >= 500 && !isDisconnect)
    log.error({ error, url: reply.request.url }, "an API request failed unexpectedly");
  const code: ErrorCode = status < 500 ? "invalid" : "internal";
  return sendJson(reply, { message: clientMessage(error), code }, status);
}

/**
 * Returns the 4xx status of an error raised by Fastify, such as for a malformed URL, or 500
 * otherwise.
 */
function getErrorStatus(error: unknown): number {
  const status = (error as { readonly statusCode?: unknown } | null)?.statusCode;
  return typeof status === "number" && status >= 400 && status < 500 ? status : 500;
}

/** A streaming response body. */
export interface OpenStream {
  /** Aborted when the client disconnects or the server closes. */
  readonly signal: AbortSignal;
  /**
   * Writes a chunk, and waits if the client applies backpressure. Writes after a disconnect are
   * dropped.
   */
  write(chunk: Uint8Array | string): Promise<void>;
  end(): void;
}

/** Returns a signal that is aborted when the client disconnects or `closing` is aborted. */
export function clientSignal(
  request: FastifyRequest,
  reply: FastifyReply,
  closing: AbortSignal,
): AbortSignal {
  const abortController = new AbortController();
  const end = () => abortController.abort();
  if (reply.raw.destroyed || request.raw.socket.destroyed || closing.aborted) {
    end();
    return abortController.signal;
  }
  // Avoid AbortSignal.any: `closing` lives as long as the server and would retain every derived
  // signal.
  closing.addEventListener("abort", end, { once: true });
  reply.raw.once("close", () => {
    closing.removeEventListener("abort", end);
    end();
  });
  return abortController.signal;
}

/** Sends the headers immediately and returns a stream for the body. */
export function openStream(
  reply: FastifyReply,
  contentType: string,
  signal: AbortSignal,
): OpenStream {
  const { raw } = reply;
  reply.header("content-type", contentType);
  reply.hijack();
  raw.writeHead(200, reply.getHeaders() as Record<string, string>);
  raw.flushHeaders();
  return {
    signal,
    async write(chunk) {
      if (raw.destroyed || signal.aborted) return;
      if (raw.write(chunk)) return;
      try {
        await once(raw, "drain", { signal });
      } catch (error) {
        // The caller detects a disconnect or a server shutdown through `signal`.
        if (!signal.aborted && !raw.destroyed) throw error;
      }
    },
    end() {
      raw.end();
    },
  };
}

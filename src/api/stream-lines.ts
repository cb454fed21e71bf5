/**
 * Streams the progress of an operation as JSON lines. An error before the first line sets the HTTP
 * status. A later error is sent as the last line.
 */

import type { FastifyReply } from "fastify";
import { failure, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { openStream } from "./reply.ts";

/** Streams `lines` as they arrive. `write` serializes each one to JSON, including the newline. */
export async function sendLines<T>(
  lines: AsyncIterable<T>,
  write: (line: T) => string,
  signal: AbortSignal,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const reader = lines[Symbol.asyncIterator]();
  let next = await reader.next().catch((error: unknown) => {
    // Respond with 500 as dockerd does. A 401 would make the Docker CLI prompt for a password.
    const isUnauthorized = error instanceof ShoalError && error.code === "unauthorized";
    throw isUnauthorized ? failure("internal", error.message, error) : error;
  });
  const stream = openStream(reply, "application/json", signal);
  try {
    while (next.done !== true) {
      await stream.write(write(next.value));
      next = await reader.next();
    }
  } catch (error) {
    const message = clientMessage(error);
    await stream.write(`${JSON.stringify({ errorDetail: { message }, error: message })}\n`);
  } finally {
    stream.end();
  }
  return reply;
}

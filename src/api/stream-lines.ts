/** Work that is told line by line: a failure before the first line has its own status, a later one is the last line. */

import type { FastifyReply } from "fastify";
import { failure, ShoalError } from "../lib/errors.ts";
import { clientMessage } from "../lib/go-errors.ts";
import { openStream } from "./reply.ts";

/** Streams `lines` as they come; `write` makes JSON of each, with its end. */
export async function sendLines<T>(
  lines: AsyncIterable<T>,
  write: (line: T) => string,
  signal: AbortSignal,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const reader = lines[Symbol.asyncIterator]();
  let next = await reader.next().catch((error: unknown) => {
    // At a 401 docker's command asks for a password; dockerd does not send it that way.
    const refused = error instanceof ShoalError && error.code === "unauthorized";
    throw refused ? failure("internal", error.message, error) : error;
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

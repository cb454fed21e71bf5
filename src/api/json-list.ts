/** Sends lists of any length as JSON without blocking the event loop. */
import { Readable } from "node:stream";
import type { FastifyReply } from "fastify";
import { TimeSlices } from "../lib/time-slices.ts";
import { jsonType, sendJsonText } from "./reply.ts";

/** A list that is longer than this, in characters, is streamed in chunks of about this size. */
const chunkLength = 256 * 1024;

/** The text before the first item and after the last one. */
type Brackets = readonly [open: string, close: string];

/** Sends the JSON of `write(item)` for each item. Items are converted only as fast as the client reads. */
export function sendJsonList<T>(
  reply: FastifyReply,
  items: Iterable<T>,
  write: (item: T) => unknown,
  brackets?: Brackets,
): Promise<FastifyReply> {
  return sendJsonTexts(reply, items, (item) => JSON.stringify(write(item)), brackets);
}

/** Like `sendJsonList`, for a `write` that returns JSON text. */
export async function sendJsonTexts<T>(
  reply: FastifyReply,
  items: Iterable<T>,
  write: (item: T) => string,
  [open, close]: Brackets = ["[", "]"],
): Promise<FastifyReply> {
  const iterator = items[Symbol.iterator]();
  const slices = new TimeSlices();
  let separator = "";
  let isDone = false;
  const readChunk = async (): Promise<string> => {
    let text = "";
    while (text.length < chunkLength) {
      if (slices.isExpired()) await slices.next();
      const item = iterator.next();
      isDone = item.done === true;
      if (item.done === true) return text + close;
      text += separator + write(item.value);
      separator = ",";
    }
    return text;
  };
  const first = open + (await readChunk());
  if (isDone) return sendJsonText(reply, first);
  async function* chunks(): AsyncGenerator<string> {
    yield first;
    while (!isDone) yield await readChunk();
    yield "\n";
  }
  return reply
    .header("content-type", jsonType)
    .send(Readable.from(chunks(), { objectMode: false }));
}

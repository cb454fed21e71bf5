/** Encodes a long text in chunks, because joining or encoding it at once would block the event loop. */
import { eachInSteps, type Steps } from "./steps.ts";

/** A chunk ends with the part that brings it to this many characters. */
const chunkLength = 256 * 1024;

export function* encodeInChunks(parts: Iterable<string>): Steps<readonly Buffer[]> {
  const chunks: Buffer[] = [];
  let text = "";
  yield* eachInSteps(parts, (part) => {
    text += part;
    if (text.length < chunkLength) return;
    chunks.push(Buffer.from(text));
    text = "";
  });
  return text === "" ? chunks : [...chunks, Buffer.from(text)];
}

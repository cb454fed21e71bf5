/** Reading answers whose length is limited. */
import { failure } from "../../../lib/errors.ts";

/** All bytes of `body`. Throws naming `what` when there are more than `bytesMax`. */
export async function readBytes(
  body: AsyncIterable<Uint8Array>,
  bytesMax: number,
  what: string,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > bytesMax) {
      throw failure("invalid", `${what}: the answer is longer than ${bytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Reads a whole body as text. */
export async function readText(
  body: AsyncIterable<Uint8Array>,
  bytesMax: number,
  what: string,
): Promise<string> {
  return new TextDecoder().decode(await readBytes(body, bytesMax, what));
}

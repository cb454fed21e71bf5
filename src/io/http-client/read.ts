/** Reads response bodies with a size limit. */
import { failure } from "../../lib/errors.ts";

/** Reads a whole body. If it exceeds `bytesMax`, throws an error that starts with `label`. */
export async function readBytes(
  body: AsyncIterable<Uint8Array>,
  bytesMax: number,
  label: string,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > bytesMax) {
      throw failure("invalid", `${label}: the response is longer than ${bytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Reads a whole body as text. */
export async function readText(
  body: AsyncIterable<Uint8Array>,
  bytesMax: number,
  label: string,
): Promise<string> {
  return new TextDecoder().decode(await readBytes(body, bytesMax, label));
}

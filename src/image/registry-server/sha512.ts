/** The other digest that registries take; the store of blobs knows sha256 alone. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import type { Digest } from "../format/content-store.ts";

export function sha512Of(bytes: Uint8Array): Digest {
  return `sha512:${createHash("sha512").update(bytes).digest("hex")}`;
}

export async function sha512OfFile(file: string): Promise<Digest> {
  const hash = createHash("sha512");
  for await (const chunk of createReadStream(file)) hash.update(chunk);
  return `sha512:${hash.digest("hex")}`;
}

/** Computes sha512 digests, which registries also accept. The blob store only uses sha256. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import type { Digest } from "../../specs/image/content-store.ts";

export function sha512Digest(bytes: Uint8Array): Digest {
  return `sha512:${createHash("sha512").update(bytes).digest("hex")}`;
}

export async function sha512FileDigest(file: string): Promise<Digest> {
  const hash = createHash("sha512");
  for await (const chunk of createReadStream(file)) hash.update(chunk);
  return `sha512:${hash.digest("hex")}`;
}

/** Hashes the text from which a name is derived. */
import { createHash } from "node:crypto";

/** Returns 64 hex digits. */
export function sha256(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

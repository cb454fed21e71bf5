/** Unlock keys: `SWMKEY-1-<32 bytes, base64 without padding>` (swarmkit manager/encryption/encryption.go). */
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";

const keyBytes = 32;
const pattern = /^SWMKEY-1-[A-Za-z0-9+/]{43}$/;

export function createUnlockKey(random: Random): string {
  const bytes = Uint8Array.from({ length: keyBytes }, () => random.below(256));
  return `SWMKEY-1-${Buffer.from(bytes).toString("base64").replace(/=+$/, "")}`;
}

/**
 * Validates and trims a key that a user entered. Throws ShoalError("invalid") with Docker's message
 * if it is malformed.
 */
export function parseUnlockKey(text: string): string {
  const key = text.trim();
  if (!pattern.test(key)) throw failure("invalid", "invalid key string");
  return key;
}

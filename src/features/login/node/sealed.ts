/**
 * The values that pass through a browser during a login. They are encrypted with a key of the issuer's
 * row, so any manager can continue a login, and nothing is stored until it has succeeded.
 */
import { createCipheriv, createDecipheriv, createHmac, randomBytes } from "node:crypto";
import { after, type InstantMs } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import type { Issuer } from "../model/issuer.ts";
import { LoginRefusal } from "../model/refusal.ts";

/** A value of one kind cannot be opened as another. */
type Kind = "state" | "choice" | "code";

export interface Opened<T> {
  readonly issuer: Issuer;
  readonly value: T;
  /** It is random, and the same for every spelling of the text. */
  readonly id: string;
  readonly validUntil: InstantMs;
}

const [ivBytes, tagBytes] = [12, 16];

/** Only the browser with this ID can open the value. */
export function seal(
  issuer: Issuer,
  kind: Kind,
  browserId: string,
  value: unknown,
  now: InstantMs,
  lifetimeMs: number,
): string {
  const iv = randomBytes(ivBytes);
  const cipher = createCipheriv("aes-256-gcm", derive(issuer, kind, browserId), iv);
  const text = JSON.stringify([after(now, lifetimeMs), value]);
  const bytes = Buffer.concat([iv, cipher.update(text), cipher.final(), cipher.getAuthTag()]);
  return `${bytes.toString("base64url")}.${issuer.spec.name}`;
}

/** Throws LoginRefusal if the text is altered, has expired, or belongs to another browser. */
export function open<T>(
  view: View,
  kind: Kind,
  browserId: string,
  sealed: string,
  now: InstantMs,
): Opened<T> {
  const [, data = "", name = ""] = /^([\w-]+)\.(.+)$/.exec(sealed) ?? [];
  const [issuer] = view.table("issuers").by("name", name);
  const bytes = Buffer.from(data, "base64url");
  const text = issuer && decrypt(derive(issuer, kind, browserId), bytes);
  if (issuer === undefined || text == null) {
    throw new LoginRefusal(
      `${kind} of this browser`,
      "this login was not started in this browser, or the browser does not keep cookies; start again",
    );
  }
  const [validUntil, value] = JSON.parse(text) as [InstantMs, T];
  if (validUntil <= now)
    throw new LoginRefusal(`unexpired ${kind}`, "it took too long; start again");
  return { issuer, value, id: bytes.toString("hex", 0, ivBytes), validUntil };
}

/** Returns a secret that depends on the issuer and on `parts`. */
export function derive({ flowKey }: Issuer, ...parts: readonly string[]): Buffer {
  return createHmac("sha256", flowKey).update(JSON.stringify(parts)).digest();
}

function decrypt(key: Buffer, bytes: Buffer): string | null {
  if (bytes.length <= ivBytes + tagBytes) return null;
  const decipher = createDecipheriv("aes-256-gcm", key, bytes.subarray(0, ivBytes));
  decipher.setAuthTag(bytes.subarray(-tagBytes));
  try {
    const parts = [decipher.update(bytes.subarray(ivBytes, -tagBytes)), decipher.final()];
    return Buffer.concat(parts).toString();
  } catch {
    return null;
  }
}

/**
 * Encrypts the secrets in a node key file with the swarm's unlock key. Certificates are public and
 * stay unencrypted.
 */
import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from "node:crypto";
import { failure } from "../../lib/errors.ts";

const PEM_LABEL = "SHOAL LOCKED KEYS";
const lockedPattern = new RegExp(
  `-----BEGIN ${PEM_LABEL}-----([^-]+)-----END ${PEM_LABEL}-----\\n?`,
);
const certificatePattern = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g;
const ALGORITHM = "aes-256-gcm";
const CHECKSUM_BYTES = 32;
const SALT_BYTES = 32;
const TAG_BYTES = 16;
/** A fixed nonce is safe, because each encryption derives a new key from a random salt. */
const nonce = new Uint8Array(12);

/** Returns the file's text with everything except the certificates encrypted with `unlockKey`. */
export function lockText(text: string, unlockKey: string): string {
  const certificates = (text.match(certificatePattern) ?? []).join("");
  const secrets = text.replace(certificatePattern, "");
  const salt = randomBytes(SALT_BYTES);
  const cipher = createCipheriv(ALGORITHM, deriveKey(unlockKey, salt), nonce);
  const ciphertext = Buffer.concat([cipher.update(secrets, "utf8"), cipher.final()]);
  const bytes = Buffer.concat([salt, cipher.getAuthTag(), ciphertext]);
  const body = Buffer.concat([checksum(bytes), bytes]).toString("base64");
  const lines = body.replace(/.{64}/g, "$&\n").trimEnd();
  return `${certificates}-----BEGIN ${PEM_LABEL}-----\n${lines}\n-----END ${PEM_LABEL}-----\n`;
}

/**
 * Returns the decrypted text, or the text unchanged if it is not locked. Returns null if it is
 * locked with a key other than `unlockKey`. Throws ShoalError("internal"), including `path`, if the
 * encrypted block is corrupt.
 */
export function unlockText(text: string, unlockKey: string | null, path: string): string | null {
  const blockIndex = text.indexOf(PEM_LABEL);
  if (blockIndex < 0) return text;
  const decoded = Buffer.from(lockedPattern.exec(text)?.[1] ?? "", "base64");
  const bytes = decoded.subarray(CHECKSUM_BYTES);
  // The checksum distinguishes corruption from a wrong key.
  if (
    bytes.length < SALT_BYTES + TAG_BYTES ||
    !checksum(bytes).equals(decoded.subarray(0, CHECKSUM_BYTES))
  ) {
    throw failure(
      "internal",
      `reading the locked keys in ${path}: they are damaged, and no unlock key opens them. Restore the file from a backup of this node`,
    );
  }
  if (unlockKey === null) return null;
  const key = deriveKey(unlockKey, bytes.subarray(0, SALT_BYTES));
  const decipher = createDecipheriv(ALGORITHM, key, nonce);
  decipher.setAuthTag(bytes.subarray(SALT_BYTES, SALT_BYTES + TAG_BYTES));
  const secrets = decipher.update(bytes.subarray(SALT_BYTES + TAG_BYTES)).toString("utf8");
  try {
    decipher.final();
  } catch {
    // final() throws only if authentication fails, which here means that the key is wrong.
    return null;
  }
  return `${secrets}${text.slice(0, text.indexOf(`-----BEGIN ${PEM_LABEL}`))}`;
}

function checksum(bytes: Uint8Array): Buffer {
  return createHash("sha256").update(bytes).digest();
}

/**
 * Derives the encryption key. The unlock key has 256 random bits, so a slow key derivation is
 * unnecessary.
 */
function deriveKey(unlockKey: string, salt: Uint8Array): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", unlockKey, salt, "shoal locked keys", 32));
}

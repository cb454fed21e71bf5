/**
 * A swarm's backup as one file: a line that names the format, a line of JSON that says how the rest is packed, the content
 * (compressed, and sealed when there is a passphrase), and a checksum of all before it.
 */
import { createCipheriv, createDecipheriv, createHash, randomBytes, scrypt } from "node:crypto";
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import { errorMessage, failure, type ShoalError } from "../../lib/errors.ts";
import { backupBytesMax } from "./backup-content.ts";

const magic = "shoal swarm backup, format ";
const format = 1;
const sumBytes = 32;
const tagBytes = 16;
const algorithm = "aes-256-gcm";
/** scrypt's cost: 32 MiB and some tenths of a second a guess. */
const cost = { N: 2 ** 15, r: 8, p: 1 } as const;
const scryptBytesMax: number = 64 * 1024 * 1024;

interface Packing {
  readonly bytes: number;
  readonly seal: { readonly salt: string; readonly nonce: string } | null;
}
const deriveKey = promisify<string, Buffer, number, object, Buffer>(scrypt);
const compress = promisify<Uint8Array, Buffer>(gzip);
const decompress = promisify<Uint8Array, object, Buffer>(gunzip);

/** The bytes of the file. `passphrase`: null writes the content in the clear. */
export async function packBackup(
  content: Uint8Array,
  passphrase: string | null,
): Promise<Uint8Array> {
  const plain = await compress(content);
  const headOf = (packing: Packing) =>
    Buffer.from(`${magic}${format}\n${JSON.stringify(packing)}\n`);
  if (passphrase === null) return summed(headOf({ bytes: plain.length, seal: null }), plain);
  const [salt, nonce] = [randomBytes(16), randomBytes(12)];
  const seal = { salt: salt.toString("base64"), nonce: nonce.toString("base64") };
  const head = headOf({ bytes: plain.length + tagBytes, seal });
  const cipher = createCipheriv(algorithm, await keyOf(passphrase, salt), nonce);
  cipher.setAAD(head);
  return summed(head, Buffer.concat([cipher.update(plain), cipher.final(), cipher.getAuthTag()]));
}

/** True when the content can be read with a passphrase only. Throws as unpackBackup(). */
export function isSealed(file: Uint8Array, name: string): boolean {
  return parts(file, name).packing.seal !== null;
}

/** The content. Throws ShoalError("invalid") naming the file when it is no backup, of a later format, cut off or changed, or when the passphrase is not the right one. */
export async function unpackBackup(
  file: Uint8Array,
  name: string,
  passphrase: string | null,
): Promise<Uint8Array> {
  const { head, packing, body } = parts(file, name);
  const { seal } = packing;
  if (seal === null) return await decompressed(body, name);
  if (passphrase === null) {
    throw unusable(name, "it is encrypted: give its passphrase with --passphrase-file");
  }
  const key = await keyOf(passphrase, Buffer.from(seal.salt, "base64"));
  const cipher = createDecipheriv(algorithm, key, Buffer.from(seal.nonce, "base64"));
  cipher.setAAD(head);
  cipher.setAuthTag(body.subarray(-tagBytes));
  const plain = cipher.update(body.subarray(0, -tagBytes));
  try {
    cipher.final();
  } catch {
    // The file's checksum holds, so the key is the one thing that can be wrong.
    throw unusable(name, "the passphrase is not the one that it was made with");
  }
  return await decompressed(plain, name);
}

function parts(file: Uint8Array, name: string) {
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.byteLength);
  const first = bytes.indexOf("\n");
  const line = bytes.subarray(0, Math.max(first, 0)).toString("latin1");
  const version = /^\d{1,9}$/.exec(line.slice(magic.length))?.[0];
  if (!line.startsWith(magic) || version === undefined) {
    throw unusable(name, "it is no backup of a swarm");
  }
  if (Number(version) !== format) {
    throw unusable(
      name,
      `it has format ${version}, and this release reads ${format}: use a later one`,
    );
  }
  const second = bytes.indexOf("\n", first + 1);
  const packing = packingOf(bytes.subarray(first + 1, Math.max(second, first + 1)).toString());
  if (packing === null) throw unusable(name, "its beginning is cut off or changed");
  const end = second + 1 + packing.bytes;
  if (bytes.length < end + sumBytes) {
    throw unusable(name, `it is cut off: it has ${bytes.length} of ${end + sumBytes} bytes`);
  }
  const sum = createHash("sha256").update(bytes.subarray(0, end)).digest();
  if (bytes.length > end + sumBytes || !sum.equals(bytes.subarray(end))) {
    throw unusable(name, "it was changed: its checksum does not match");
  }
  return { head: bytes.subarray(0, second + 1), packing, body: bytes.subarray(second + 1, end) };
}

function packingOf(text: string): Packing | null {
  try {
    const { bytes, seal } = JSON.parse(text) as Partial<Packing>;
    const isSeal = typeof seal?.salt === "string" && typeof seal.nonce === "string";
    if (!Number.isSafeInteger(bytes) || (bytes ?? -1) < 0 || !(seal === null || isSeal))
      return null;
    return { bytes: bytes as number, seal: seal as Packing["seal"] };
  } catch {
    return null;
  }
}

async function decompressed(body: Uint8Array, name: string): Promise<Uint8Array> {
  try {
    return await decompress(body, { maxOutputLength: backupBytesMax });
  } catch (error) {
    throw unusable(name, errorMessage(error));
  }
}

function keyOf(passphrase: string, salt: Buffer): Promise<Buffer> {
  return deriveKey(passphrase, salt, 32, { ...cost, maxmem: scryptBytesMax });
}

function summed(head: Uint8Array, body: Uint8Array): Uint8Array {
  const all = Buffer.concat([head, body]);
  return Buffer.concat([all, createHash("sha256").update(all).digest()]);
}

function unusable(name: string, why: string): ShoalError {
  return failure("invalid", `reading the backup ${name}: ${why}`);
}

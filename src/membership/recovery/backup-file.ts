/**
 * The format of a swarm backup file: a line that names the format, a JSON line that describes the
 * body, the body, and a checksum of everything before it. The body is compressed, and is encrypted
 * if there is a passphrase.
 */
import { createCipheriv, createDecipheriv, createHash, randomBytes, scrypt } from "node:crypto";
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import { errorMessage, failure, type ShoalError } from "../../lib/errors.ts";
import { backupBytesMax } from "./backup-content.ts";

const magic = "shoal swarm backup, format ";
const format = 1;
const checksumBytes = 32;
const tagBytes = 16;
const algorithm = "aes-256-gcm";
/** The scrypt parameters. Each guess costs 32 MiB and a few tenths of a second. */
const scryptCost = { N: 2 ** 15, r: 8, p: 1 } as const;
const scryptBytesMax: number = 64 * 1024 * 1024;

interface BodyInfo {
  readonly bytes: number;
  readonly seal: { readonly salt: string; readonly nonce: string } | null;
}
const deriveKey = promisify<string, Buffer, number, object, Buffer>(scrypt);
const compress = promisify<Uint8Array, Buffer>(gzip);
const decompress = promisify<Uint8Array, object, Buffer>(gunzip);

/** Returns the bytes of a backup file. If `passphrase` is null, the content is not encrypted. */
export async function packBackup(
  content: Uint8Array,
  passphrase: string | null,
): Promise<Uint8Array> {
  const plaintext = await compress(content);
  const buildHeader = (bodyInfo: BodyInfo) =>
    Buffer.from(`${magic}${format}\n${JSON.stringify(bodyInfo)}\n`);
  if (passphrase === null)
    return withChecksum(buildHeader({ bytes: plaintext.length, seal: null }), plaintext);
  const [salt, nonce] = [randomBytes(16), randomBytes(12)];
  const seal = { salt: salt.toString("base64"), nonce: nonce.toString("base64") };
  const header = buildHeader({ bytes: plaintext.length + tagBytes, seal });
  const cipher = createCipheriv(algorithm, await keyFromPassphrase(passphrase, salt), nonce);
  cipher.setAAD(header);
  return withChecksum(
    header,
    Buffer.concat([cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]),
  );
}

/** Returns true if the backup requires a passphrase. Throws like `unpackBackup`. */
export function isEncryptedBackup(file: Uint8Array, name: string): boolean {
  return parseFile(file, name).packing.seal !== null;
}

/**
 * Returns the content of a backup file. Throws ShoalError("invalid"), naming the file, if it is not
 * a backup, has an unsupported format, is truncated or modified, or if the passphrase is wrong.
 */
export async function unpackBackup(
  file: Uint8Array,
  name: string,
  passphrase: string | null,
): Promise<Uint8Array> {
  const { head: header, packing: bodyInfo, body } = parseFile(file, name);
  const { seal } = bodyInfo;
  if (seal === null) return await decompressBody(body, name);
  if (passphrase === null) {
    throw invalidBackupError(name, "it is encrypted: give its passphrase with --passphrase-file");
  }
  const key = await keyFromPassphrase(passphrase, Buffer.from(seal.salt, "base64"));
  const cipher = createDecipheriv(algorithm, key, Buffer.from(seal.nonce, "base64"));
  cipher.setAAD(header);
  cipher.setAuthTag(body.subarray(-tagBytes));
  const plaintext = cipher.update(body.subarray(0, -tagBytes));
  try {
    cipher.final();
  } catch {
    // The file's checksum is valid, so only the key can be wrong.
    throw invalidBackupError(name, "the passphrase is incorrect");
  }
  return await decompressBody(plaintext, name);
}

function parseFile(file: Uint8Array, name: string) {
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.byteLength);
  const firstLineEnd = bytes.indexOf("\n");
  const line = bytes.subarray(0, Math.max(firstLineEnd, 0)).toString("latin1");
  const version = /^\d{1,9}$/.exec(line.slice(magic.length))?.[0];
  if (!line.startsWith(magic) || version === undefined) {
    throw invalidBackupError(name, "it is not a swarm backup");
  }
  if (Number(version) !== format) {
    throw invalidBackupError(
      name,
      `it has format ${version}, and this release reads ${format}: use a later release`,
    );
  }
  const secondLineEnd = bytes.indexOf("\n", firstLineEnd + 1);
  const bodyInfo = parseBodyInfo(
    bytes.subarray(firstLineEnd + 1, Math.max(secondLineEnd, firstLineEnd + 1)).toString(),
  );
  if (bodyInfo === null) throw invalidBackupError(name, "its beginning is cut off or changed");
  const end = secondLineEnd + 1 + bodyInfo.bytes;
  if (bytes.length < end + checksumBytes) {
    throw invalidBackupError(
      name,
      `it is cut off: it has ${bytes.length} of ${end + checksumBytes} bytes`,
    );
  }
  const checksum = createHash("sha256").update(bytes.subarray(0, end)).digest();
  if (bytes.length > end + checksumBytes || !checksum.equals(bytes.subarray(end))) {
    throw invalidBackupError(name, "it was changed: its checksum does not match");
  }
  return {
    head: bytes.subarray(0, secondLineEnd + 1),
    packing: bodyInfo,
    body: bytes.subarray(secondLineEnd + 1, end),
  };
}

function parseBodyInfo(text: string): BodyInfo | null {
  try {
    const { bytes, seal } = JSON.parse(text) as Partial<BodyInfo>;
    const hasValidSeal = typeof seal?.salt === "string" && typeof seal.nonce === "string";
    if (!Number.isSafeInteger(bytes) || (bytes ?? -1) < 0 || !(seal === null || hasValidSeal))
      return null;
    return { bytes: bytes as number, seal: seal as BodyInfo["seal"] };
  } catch {
    return null;
  }
}

async function decompressBody(body: Uint8Array, name: string): Promise<Uint8Array> {
  try {
    return await decompress(body, { maxOutputLength: backupBytesMax });
  } catch (error) {
    throw invalidBackupError(name, errorMessage(error));
  }
}

function keyFromPassphrase(passphrase: string, salt: Buffer): Promise<Buffer> {
  return deriveKey(passphrase, salt, 32, { ...scryptCost, maxmem: scryptBytesMax });
}

function withChecksum(header: Uint8Array, body: Uint8Array): Uint8Array {
  const all = Buffer.concat([header, body]);
  return Buffer.concat([all, createHash("sha256").update(all).digest()]);
}

function invalidBackupError(name: string, reason: string): ShoalError {
  return failure("invalid", `reading the backup ${name}: ${reason}`);
}

/** Keeps the bytes of a file name that is not UTF-8, which Node.js would replace with U+FFFD. */

/** A byte becomes the lone surrogate at this offset, which no valid name contains. */
const escapeBase = 0xdc00;
const escapedByte = /[\udc80-\udcff]/gu;

/** The result is well-formed only if the name is UTF-8. */
export function decodeFileName(bytes: Buffer): string {
  const name = bytes.toString();
  if (!name.includes("\ufffd") || bytes.equals(Buffer.from(name))) return name;
  return String.fromCharCode(...[...bytes].map((byte) => (byte < 0x80 ? byte : escapeBase + byte)));
}

/** Converts a path with names from `decodeFileName` for the file system. */
export function encodePath(path: string): string | Buffer {
  if (path.isWellFormed()) return path;
  const toBytes = (character: string) =>
    Buffer.from(character.isWellFormed() ? character : Uint8Array.of(toByte(character)));
  return Buffer.concat([...path].map(toBytes));
}

/** Writes the bytes that are not UTF-8 as `\xNN`. */
export function formatPathBytes(path: string): string {
  return path.replace(escapedByte, (character) => `\\x${toByte(character).toString(16)}`);
}

function toByte(character: string): number {
  return character.charCodeAt(0) - escapeBase;
}

/** Decodes the text files that users supply, such as certificates and password files. */

/** Reads UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes. */
export function decodeText(bytes: Uint8Array): string {
  const mark = ((bytes[0] ?? 0) << 8) | (bytes[1] ?? 0);
  const encoding = mark === 0xfffe ? "utf-16le" : mark === 0xfeff ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding).decode(bytes);
}

/** Decodes a Dockerfile regardless of its encoding and line endings. */

/**
 * Decodes UTF-8, or UTF-16 if a byte order mark indicates it. Strips the mark and normalizes line
 * endings to `\n`.
 */
export function decodeSourceText(bytes: Uint8Array): string {
  // TextDecoder strips the byte order mark.
  const text = new TextDecoder(detectEncoding(bytes)).decode(bytes).replaceAll("\r\n", "\n");
  return text.includes("\n") ? text : text.replaceAll("\r", "\n");
}

function detectEncoding([first, second]: Uint8Array): string {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : "utf-8";
}

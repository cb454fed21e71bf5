/** The text of a Dockerfile, however its editor saved it. */

/** Drops byte order marks, reads UTF-16 where one says so, and makes every line end `\n`. */
export function sourceText(bytes: Uint8Array): string {
  // TextDecoder drops the mark of the encoding that it reads.
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes).replaceAll("\r\n", "\n");
  return text.includes("\n") ? text : text.replaceAll("\r", "\n");
}

function encodingOf([first, second]: Uint8Array): string {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : "utf-8";
}

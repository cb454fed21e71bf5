/** Shortens a user's text for a message. The result keeps the start and the end and has about `length` characters. */
export function abbreviate(text: string, length = 256): string {
  if (text.length <= length) return text;
  const half = Math.floor(length / 2);
  // A cut must not leave half of a surrogate pair.
  const start = text.slice(0, half).replace(/[\ud800-\udbff]$/, "");
  const end = text.slice(-half).replace(/^[\udc00-\udfff]/, "");
  return `${start}[... ${text.length - start.length - end.length} characters ...]${end}`;
}

/**
 * Limits on the structure of untrusted JSON. They are checked before parsing, in one pass over the
 * text.
 */
import { failure } from "./errors.ts";

/**
 * @limit API requests: JSON nesting, in levels. Also applies to JSON in query parameters, and to
 * manifests and image configurations.
 *
 * Deeper values would overflow the stack in recursive code.
 */
export const jsonDepthMax = 100;
/** @limit API requests: Values in a JSON document. Array elements and object members count. */
export const jsonValuesMax = 300_000;

/**
 * Throws ShoalError("invalid") if the JSON exceeds a limit. `description` names the document in the
 * error.
 */
export function checkJsonLimits(json: string | Uint8Array, description: string): void {
  // The structure consists of ASCII characters, so the bytes need no decoding.
  const text =
    typeof json === "string"
      ? json
      : Buffer.from(json.buffer, json.byteOffset, json.byteLength).toString("latin1");
  let depth = 0;
  let values = 1;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === quote) at = findClosingQuote(text, at);
    else if (code === closeBracket || code === closeBrace) depth--;
    else if ((code === openBracket || code === openBrace) && ++depth > jsonDepthMax) {
      throw failure("invalid", `${description} is nested more than ${jsonDepthMax} levels deep`);
    } else if (code === comma && ++values > jsonValuesMax) {
      throw failure("invalid", `${description} has more than ${jsonValuesMax} values`);
    }
  }
}

/** Returns the position of the quote that ends the string at `open`, or the length of the text. */
function findClosingQuote(text: string, open: number): number {
  for (let at = text.indexOf('"', open + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text.charCodeAt(at - 1 - backslashes) === backslash) backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}

/**
 * Checks the limits and then calls `JSON.parse`. Throws ShoalError("invalid") if a limit is
 * exceeded, and SyntaxError for invalid JSON.
 */
export function parseLimitedJson(text: string, description: string): unknown {
  checkJsonLimits(text, description);
  return JSON.parse(text);
}

const quote = 0x22;
const comma = 0x2c;
const openBracket = 0x5b;
const backslash = 0x5c;
const closeBracket = 0x5d;
const openBrace = 0x7b;
const closeBrace = 0x7d;

/** Limits on the shape of JSON from outside. They are checked before parsing, in one pass over the text. */
import { failure } from "./errors.ts";

/** Deepest nesting of arrays and objects. Deeper values overflow the stack of code that visits them. */
export const jsonDepthMax = 100;
/** Most array elements and object members in one document. */
export const jsonValuesMax = 300_000;

/** Throws ShoalError("invalid") if the text or its UTF-8 bytes exceed a limit. `what` names the document. */
export function checkJsonLimits(json: string | Uint8Array, what: string): void {
  const codeAt =
    typeof json === "string" ? (at: number) => json.charCodeAt(at) : (at: number) => json[at];
  let depth = 0;
  let values = 1;
  let inString = false;
  for (let at = 0; at < json.length; at++) {
    const code = codeAt(at);
    if (inString) {
      if (code === backslash) at++;
      else if (code === quote) inString = false;
    } else if (code === quote) inString = true;
    else if (code === closeBracket || code === closeBrace) depth--;
    else if ((code === openBracket || code === openBrace) && ++depth > jsonDepthMax) {
      throw failure("invalid", `${what} is nested more than ${jsonDepthMax} levels deep`);
    } else if (code === comma && ++values > jsonValuesMax) {
      throw failure("invalid", `${what} has more than ${jsonValuesMax} values`);
    }
  }
}

/** `JSON.parse` within the limits. Throws ShoalError("invalid") past a limit, and SyntaxError for invalid JSON. */
export function parseLimitedJson(text: string, what: string): unknown {
  checkJsonLimits(text, what);
  return JSON.parse(text);
}

const quote = 0x22;
const comma = 0x2c;
const openBracket = 0x5b;
const backslash = 0x5c;
const closeBracket = 0x5d;
const openBrace = 0x7b;
const closeBrace = 0x7d;

/** JSON files as people save them: in any Unicode encoding that is marked, and with the line named where they are broken. */
import { failure } from "../../lib/errors.ts";

/** The value that the bytes say; undefined when there is nothing but white space. Throws ShoalError("invalid") with line and reason. */
export function parseJsonText(bytes: Uint8Array): unknown {
  const text = decode(bytes);
  if (text.trim() === "") return undefined;
  try {
    return JSON.parse(text);
  } catch (error) {
    const { at, expected } = firstFault(text);
    const line = text.slice(0, at).split(/\r\n|\n|\r/).length;
    throw failure("invalid", `line ${line} is no JSON: ${reasonAt(text, at, expected)}`, error);
  }
}

function decode(bytes: Uint8Array): string {
  const [first, second] = bytes;
  const encoding =
    first === 0xff && second === 0xfe
      ? "utf-16le"
      : first === 0xfe && second === 0xff
        ? "utf-16be"
        : "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (error) {
    throw failure("invalid", `it is not ${encoding.toUpperCase()}: save it as UTF-8`, error);
  }
}

const quotedText = /"(?:[^"\\\p{Cc}]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*"/u.source;
const plainWord = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?(?![\w.])|(?:true|false|null)(?!\w)/
  .source;
const token = new RegExp(`[ \\t\\r\\n]*(?:(${quotedText})|(${plainWord})|([{}[\\],:]))`, "uy");

type Expected = "value" | "value or ]" | "name" | "name or }" | ":" | ", or end";

/** Where the text stops being JSON: JSON.parse does not always say. */
function firstFault(text: string): { readonly at: number; readonly expected: Expected } {
  const open: string[] = [];
  let expected: Expected = "value";
  let at = 0;
  for (;;) {
    token.lastIndex = at;
    const match = token.exec(text);
    const [, quoted, plain, mark] = match ?? [];
    const next: Expected | null =
      match === null ? null : follow(expected, open, quoted, plain, mark);
    if (match === null || next === null) {
      return { at: text.length - text.slice(at).trimStart().length, expected };
    }
    expected = next;
    at += match[0].length;
  }
}

/** The tokens that may follow this one; null when it must not be here. Keeps `open`, the brackets around it. */
function follow(
  expected: Expected,
  open: string[],
  quoted: string | undefined,
  plain: string | undefined,
  mark: string | undefined,
): Expected | null {
  const inObject = open.at(-1) === "{";
  if (expected === "name" || expected === "name or }") {
    if (quoted !== undefined) return ":";
    if (mark !== "}" || expected === "name") return null;
  } else if (expected === ":") {
    return mark === ":" ? "value" : null;
  } else if (expected === ", or end") {
    if (mark === ",") return inObject ? "name" : open.length > 0 ? "value" : null;
    if (mark !== (inObject ? "}" : "]") || open.length === 0) return null;
  } else {
    if (quoted !== undefined || plain !== undefined) return ", or end";
    if (mark === "{" || mark === "[") {
      open.push(mark);
      return mark === "{" ? "name or }" : "value or ]";
    }
    if (mark !== "]" || expected === "value") return null;
  }
  open.pop();
  return ", or end";
}

function reasonAt(text: string, at: number, expected: Expected): string {
  const rest = text.slice(at);
  const found = /^(?:"[^"\r\n]*"|[\w.-]+|.)/u.exec(rest)?.[0];
  if (found === undefined) return "the file ends too early";
  if (/^(?:\/\/|\/\*|#)/.test(rest)) return "JSON has no comments";
  if (/^['‘’“”„«]/u.test(rest)) return `texts are in plain double quotes, not ${found}`;
  if (found === '"') return "a text has no end";
  if (/^[\]}]/.test(found) && text.slice(0, at).trimEnd().endsWith(",")) {
    return `the comma before ${found} is too many`;
  }
  if (/^["{[\w]/.test(found)) {
    if (expected === ", or end") return `a comma is missing before ${found}`;
    if (expected === ":") return `a colon is missing before ${found}`;
  }
  return `${found} is not expected here`;
}

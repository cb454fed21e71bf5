/**
 * Finds the characters that get into a YAML file when it is copied from a web page or a chat. The
 * parser takes them for text, and then reports an unrelated problem.
 */
import { type Document, visit } from "yaml";

/** A space that YAML does not know, where it indents a line or follows a key or a list marker. */
const specialSpace = /^(?:[\w./-]+:|-)?([^\S \t\n])/;

/** Returns the first such problem. Quoted strings and block scalars may contain anything. */
export function findPasteError(
  document: Document,
  source: string,
): { readonly offset: number; readonly problem: string } | null {
  let found: ReturnType<typeof findPasteError> = null;
  visit(document, {
    Scalar(_key, { type, range }) {
      if (type !== "PLAIN" || !range) return undefined;
      const [offset, end] = range;
      const problem = describe(source.slice(offset, end));
      if (problem === null || !startsLine(source, offset)) return undefined;
      found = { offset, problem };
      return visit.BREAK;
    },
  });
  return found;
}

function describe(text: string): string | null {
  if (text.startsWith("```")) {
    return "found a Markdown code fence; remove the lines that start with ```";
  }
  const code = specialSpace.exec(text)?.[1]?.charCodeAt(0);
  if (code === undefined) return null;
  const name = code === 0xa0 ? "no-break space" : "Unicode space";
  const number = code.toString(16).toUpperCase().padStart(4, "0");
  return `found a ${name} (U+${number}), which YAML reads as text; replace each one with a regular space`;
}

/** Returns true if only indentation and list markers precede the offset in its line. */
function startsLine(source: string, offset: number): boolean {
  let start = offset;
  while (source[start - 1] === " " || source[start - 1] === "-") start--;
  return start === 0 || source[start - 1] === "\n";
}

/** Parses YAML and records the line number of every value. */
import { isMap, isScalar, isSeq, LineCounter, parseDocument } from "yaml";
import { failure } from "../../../../lib/errors.ts";
import type { Located } from "../../../../lib/located.ts";
import { normalizeLineEndings } from "../../../../lib/yaml-text.ts";
import { findPasteError } from "./yaml-paste-errors.ts";

/**
 * Parses the text, and throws "invalid" with the file and line on error. Aliases are rejected,
 * because a few lines of them can expand to gigabytes.
 */
export function readLocatedYaml(text: string, file: string): Located {
  const lines = new LineCounter();
  const source = normalizeLineEndings(text);
  const document = parseDocument(source, { lineCounter: lines });
  const lineAt = (offset: number | undefined): number => lines.linePos(offset ?? 0).line;
  const pasted = findPasteError(document, source);
  if (pasted !== null)
    throw failure("invalid", `${file}:${lineAt(pasted.offset)}: ${pasted.problem}`);
  const [error] = document.errors;
  if (error !== undefined) {
    const [reason] = error.message.split(/ at line \d+|\n/);
    throw failure("invalid", `${file}:${lineAt(error.pos[0])}: ${reason}`);
  }
  const locate = (node: unknown, line: number): Located => {
    if (node === null) return { line, value: null };
    if (isMap(node)) {
      const entries = node.items.map(({ key, value }): [string, Located] => {
        const keyLine = lineAt(isScalar(key) ? key.range?.[0] : undefined);
        if (!isScalar(key)) throw failure("invalid", `${file}:${keyLine}: a key must be a scalar`);
        return [String(key.value), locate(value, keyLine)];
      });
      return { line, value: new Map(entries) };
    }
    if (isSeq(node)) {
      const items = node.items.map((item) =>
        locate(item, lineAt(startOffset(item) ?? node.range?.[0])),
      );
      return { line, value: items };
    }
    if (!isScalar(node)) throw failure("invalid", `${file}:${line}: aliases are not supported`);
    const { value } = node;
    const isPrimitive = ["string", "number", "boolean"].includes(typeof value) || value === null;
    return {
      line,
      value: isPrimitive ? (value as string | number | boolean | null) : String(value),
    };
  };
  return locate(document.contents, 1);
}

function startOffset(node: unknown): number | undefined {
  return (node as { range?: readonly number[] } | null)?.range?.[0];
}

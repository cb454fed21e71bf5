/** Builds label parsers whose errors name the entry and the rule that it breaks. */
import type { LabelParser } from "../../../model/label-parsers.ts";

/** The rule that a text breaks, as a clause. */
export class Violation {
  readonly rule: string;

  constructor(rule: string) {
    this.rule = rule;
  }
}

const quotedLengthMax = 80;

/** Control characters are escaped, because errors are printed on terminals. */
export function quote(text: string): string {
  const shown = text.length > quotedLengthMax ? `${text.slice(0, quotedLengthMax)}...` : text;
  return JSON.stringify(shown);
}

export function explained<T>(
  expected: string,
  parse: (text: string) => T | Violation,
): LabelParser<T> {
  return {
    expected,
    parse(text) {
      const value = parse(text);
      return value instanceof Violation ? undefined : value;
    },
    explain(text) {
      const value = parse(text);
      return value instanceof Violation ? value.rule : undefined;
    },
  };
}

export function parseEach<T>(
  entries: readonly string[],
  parseEntry: (text: string) => T | Violation,
  entriesMax: number = Number.POSITIVE_INFINITY,
): readonly T[] | Violation {
  if (entries.length > entriesMax) {
    return new Violation(`it has ${entries.length} entries, and the limit is ${entriesMax}`);
  }
  const values: T[] = [];
  for (const entry of entries) {
    if (entry === "") return new Violation("it has an empty entry");
    const value = parseEntry(entry);
    if (value instanceof Violation) return new Violation(`in ${quote(entry)}, ${value.rule}`);
    values.push(value);
  }
  return values;
}

/** Only spaces are trimmed, so that a line break makes its entry invalid. */
export function splitList(text: string): readonly string[] {
  return text.split(",").map(trimSpaces);
}

export function trimSpaces(text: string): string {
  let [start, end] = [0, text.length];
  while (text[start] === " ") start++;
  while (end > start && text[end - 1] === " ") end--;
  return text.slice(start, end);
}

export function listOf<T>(
  expected: string,
  parseEntry: (text: string) => T | Violation,
  entriesMax?: number,
): LabelParser<readonly T[]> {
  return explained(expected, (text) => parseEach(splitList(text), parseEntry, entriesMax));
}

/** Returns the violation if `text` has a character that matches `forbidden`. */
export function findCharacter(subject: string, text: string, forbidden: RegExp): Violation | null {
  const [character] = forbidden.exec(text) ?? [];
  return character === undefined
    ? null
    : new Violation(`${subject} cannot have the character ${quote(character)}`);
}

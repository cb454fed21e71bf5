/**
 * Expands variables, quotes and escapes in Dockerfile words (BuildKit frontend/dockerfile/shell).
 */
import { WorkBudget } from "../../lib/work-budget.ts";
import {
  expansionDepthMax,
  expansionStepsMax,
  patternCharactersMax,
  wordCharactersMax,
} from "./limits.ts";
import { InstructionError } from "./parse-error.ts";
import { anyCharacter, anySequence, literal, matchEnds, type PatternToken } from "./pattern.ts";

/** The budget cost per character of splitting a string into characters. */
const splitCostPerChar = 8;

export type Variables = ReadonlyMap<string, string>;
export type Escape = "\\" | "`";

/** A source of variables. All expansions that use the same object share one work budget. */
export type Lookup = Pick<Variables, "get">;

const budgets = new WeakMap<Lookup, WorkBudget>();

function getBudget(variables: Lookup): WorkBudget {
  const createLimitError = () =>
    new InstructionError(`expanding the variables takes more than ${expansionStepsMax} steps`);
  const budget = budgets.get(variables) ?? new WorkBudget(expansionStepsMax, createLimitError);
  budgets.set(variables, budget);
  return budget;
}

/** Creates a lookup that reads variables with `get` and shares the budget of `base`. */
export function derivedLookup(base: Lookup, get: Lookup["get"]): Lookup {
  const lookup = { get };
  budgets.set(lookup, getBudget(base));
  return lookup;
}

/**
 * Expands the variables in a word and removes its quotes. Throws an InstructionError if the syntax
 * is invalid or a limit is exceeded.
 */
export function expandWord(word: string, variables: Lookup, escapeToken: Escape): string {
  return new Expansion(word, variables, escapeToken).expand(null);
}

/** Expands the variables in the text of a heredoc, in which quotes are ordinary characters. */
export function expandText(text: string, variables: Lookup): string {
  return new Expansion(text, variables, "\\", true).expand(null);
}

/** Expands a line and splits it at whitespace, including the whitespace in its variables. */
export function expandWords(
  line: string,
  variables: Lookup,
  escapeToken: Escape,
): readonly string[] {
  const words = new WordSplitter();
  new Expansion(line, variables, escapeToken).expand(words);
  return words.finish();
}

class Expansion {
  readonly #chars: readonly string[];
  readonly #variables: Lookup;
  readonly #budget: WorkBudget;
  readonly #escape: Escape;
  readonly #keepsQuotes: boolean;
  #position = 0;
  #depth = 0;

  constructor(text: string, variables: Lookup, escapeToken: Escape, keepsQuotes = false) {
    this.#keepsQuotes = keepsQuotes;
    this.#budget = getBudget(variables);
    this.#chars = this.#split(text);
    this.#variables = variables;
    this.#escape = escapeToken;
  }

  expand(words: WordSplitter | null): string {
    return this.#readUntil(null, false, words);
  }

  /** Reads up to `stop`, or to the end if it is null. Escapes are preserved in patterns. */
  #readUntil(stop: string | null, isPattern: boolean, words: WordSplitter | null): string {
    let text = "";
    const add = (fragment: string, splitsAtWhitespace: boolean) => {
      text += fragment;
      if (text.length > wordCharactersMax) {
        throw new InstructionError(
          `a word has more than ${wordCharactersMax} characters once expanded`,
        );
      }
      words?.add(fragment, splitsAtWhitespace);
    };
    for (let char = this.#peek(); char !== undefined; char = this.#peek()) {
      if (char === stop) {
        this.#position++;
        return text;
      }
      if (char === "'" && !this.#keepsQuotes) add(this.#readSingleQuoted(), false);
      else if (char === '"' && !this.#keepsQuotes) add(this.#readDoubleQuoted(isPattern), false);
      else if (char === "$") add(this.#readVariable(), true);
      else {
        this.#position++;
        if (char !== this.#escape) {
          add(char, true);
          continue;
        }
        if (isPattern) add(char, false);
        const next = this.#next();
        if (next !== undefined) add(next, false);
      }
    }
    if (stop === null) return text;
    throw new InstructionError(`unexpected end of statement while looking for matching ${stop}`);
  }

  #readSingleQuoted(): string {
    const end = this.#chars.indexOf("'", this.#position + 1);
    if (end < 0) {
      throw new InstructionError(
        "unexpected end of statement while looking for matching single-quote",
      );
    }
    const text = this.#chars.slice(this.#position + 1, end).join("");
    this.#position = end + 1;
    return text;
  }

  #readDoubleQuoted(isPattern: boolean): string {
    this.#position++;
    let text = "";
    for (let char = this.#peek(); char !== undefined; char = this.#peek()) {
      if (char === "$") {
        text += this.#readVariable();
        continue;
      }
      this.#position++;
      if (char === '"') return text;
      const next = this.#peek();
      if (char === this.#escape) {
        if (next === undefined) break;
        if (next === '"' || next === "$" || next === this.#escape) {
          this.#position++;
          text += isPattern ? char + next : next;
          continue;
        }
      }
      text += char;
    }
    throw new InstructionError(
      "unexpected end of statement while looking for matching double-quote",
    );
  }

  #readVariable(): string {
    const value = this.#readSubstitution();
    this.#budget.spend(value.length);
    return value;
  }

  #split(text: string): string[] {
    this.#budget.spend(text.length * splitCostPerChar);
    return [...text];
  }

  #readSubstitution(): string {
    this.#position++;
    if (this.#peek() !== "{") {
      const name = this.#readName();
      return name === "" ? "$" : (this.#variables.get(name) ?? "");
    }
    this.#position++;
    const first = this.#peek();
    if (first === undefined) throw new InstructionError("syntax error: missing '}'");
    if (first === "{" || first === "}" || first === ":") {
      throw new InstructionError("syntax error: bad substitution");
    }
    const name = this.#readName();
    const value = this.#variables.get(name);
    const operator = this.#next();
    if (operator === "}") return value ?? "";
    if (operator === "/") return this.#replacePattern(value ?? "");
    if (operator === "#" || operator === "%") return this.#trimPattern(value ?? "", operator);
    const emptyIsUnset = operator === ":";
    const kind = emptyIsUnset ? this.#next() : operator;
    if (kind === undefined || !"-+?".includes(kind)) {
      const modifier = `${emptyIsUnset ? ":" : ""}${kind ?? ""}`;
      throw new InstructionError(`unsupported modifier (${modifier}) in substitution`);
    }
    const word = this.#readNested("}");
    const isSet = value !== undefined && !(emptyIsUnset && value === "");
    if (kind === "+") return isSet ? word : "";
    if (isSet) return value;
    if (kind === "-") return word;
    const reason =
      value === undefined ? "is not allowed to be unset" : "is not allowed to be empty";
    throw new InstructionError(`${name}: ${word || reason}`);
  }

  /** Removes a prefix or suffix: `${n#p}`, `${n##p}`, `${n%p}` or `${n%%p}`. */
  #trimPattern(value: string, operator: "#" | "%"): string {
    const longest = this.#peek() === operator;
    if (longest) this.#position++;
    const pattern = parsePattern(this.#readNested("}", true));
    const fromStart = operator === "#";
    // To match a suffix, reverse the text and the pattern and match a prefix.
    const chars = fromStart ? this.#split(value) : this.#split(value).reverse();
    const ends = matchEnds(fromStart ? pattern : pattern.toReversed(), chars, 0, this.#budget);
    const rest = chars.slice((longest ? ends.at(-1) : ends[0]) ?? 0);
    return (fromStart ? rest : rest.reverse()).join("");
  }

  /** Replaces the first match or all matches: `${n/p/r}` or `${n//p/r}`. */
  #replacePattern(value: string): string {
    const replacesAll = this.#peek() === "/";
    if (replacesAll) this.#position++;
    const pattern = parsePattern(this.#readNested("/", true));
    const replacement = this.#readNested("}", true);
    const chars = this.#split(value);
    // Find the start positions of all matches by matching the reversed pattern against the reversed
    // text.
    const starts = matchEnds(pattern.toReversed(), chars.toReversed(), 0, this.#budget, true)
      .map((end) => chars.length - end)
      .reverse();
    let text = "";
    let consumed = 0;
    let hasMatched = false;
    for (const start of starts) {
      if (start < consumed) continue;
      const end = matchEnds(pattern, chars, start, this.#budget).at(-1) ?? start;
      // An empty match that follows another match does not count.
      if (end === start && hasMatched && start === consumed) continue;
      hasMatched = true;
      this.#budget.spend(replacement.length);
      text += chars.slice(consumed, start).join("") + replacement;
      consumed = end;
      if (!replacesAll) break;
    }
    return text + chars.slice(consumed).join("");
  }

  #readNested(stop: string, isPattern = false): string {
    const stopIndex = this.#chars.indexOf(stop, this.#position);
    if (stopIndex < 0) throw new InstructionError(`syntax error: missing '${stop}'`);
    if (++this.#depth > expansionDepthMax) {
      throw new InstructionError(
        `substitutions are nested more than ${expansionDepthMax} levels deep`,
      );
    }
    const text = this.#readUntil(stop, isPattern, null);
    this.#depth -= 1;
    return text;
  }

  /** Reads a variable name: an identifier, a number, or a special shell parameter such as `@`. */
  #readName(): string {
    const firstChar = this.#chars.slice(this.#position, this.#position + 1)[0] ?? "";
    if (/[@*#?\-$!]/.test(firstChar)) {
      this.#position++;
      return firstChar;
    }
    const allowed = /\p{Nd}/u.test(firstChar) ? /\p{Nd}/u : /[\p{L}\p{Nd}_]/u;
    let name = "";
    for (let char = this.#peek(); char !== undefined && allowed.test(char); char = this.#peek()) {
      name += char;
      this.#position++;
    }
    return name;
  }

  #peek(): string | undefined {
    return this.#chars[this.#position];
  }

  #next(): string | undefined {
    return this.#chars[this.#position++];
  }
}

/** Collects words, splitting at unquoted whitespace. */
class WordSplitter {
  readonly #words: string[] = [];
  #word = "";

  add(text: string, splitsAtWhitespace: boolean): void {
    if (!splitsAtWhitespace) {
      this.#word += text;
      return;
    }
    for (const char of text) {
      if (!/\s/.test(char)) this.#word += char;
      else this.#endWord();
    }
  }

  finish(): readonly string[] {
    this.#endWord();
    return this.#words;
  }

  #endWord(): void {
    if (this.#word !== "") this.#words.push(this.#word);
    this.#word = "";
  }
}

function parsePattern(text: string): readonly PatternToken[] {
  const chars = [...text];
  if (chars.length > patternCharactersMax) {
    throw new InstructionError(`a pattern has more than ${patternCharactersMax} characters`);
  }
  const parts: PatternToken[] = [];
  for (let index = 0; index < chars.length; index++) {
    const char = chars[index] ?? "";
    if (char === "*") parts.push(anySequence);
    else if (char === "?") parts.push(anyCharacter);
    else if (char === "\\") parts.push(literal(chars[++index] ?? "\\"));
    else parts.push(literal(char));
  }
  return parts;
}

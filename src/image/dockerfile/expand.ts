/** Variables, quotes and escapes in a Dockerfile's words (BuildKit frontend/dockerfile/shell). */
import { WorkBudget } from "../../lib/work-budget.ts";
import {
  expansionDepthMax,
  expansionStepsMax,
  patternCharactersMax,
  wordCharactersMax,
} from "./limits.ts";
import { Refusal } from "./parse-error.ts";
import { anyOne, literal, matchEnds, type Part, run } from "./pattern.ts";

/** The steps that one character counts when a text is split into characters. */
const splitSteps = 8;

export type Variables = ReadonlyMap<string, string>;
export type Escape = "\\" | "`";

/** Variables that can be read by name. All words that are expanded with one such object share a budget. */
export type Lookup = Pick<Variables, "get">;

const budgets = new WeakMap<Lookup, WorkBudget>();

function budgetOf(variables: Lookup): WorkBudget {
  const exceeded = () =>
    new Refusal(`expanding the variables takes more than ${expansionStepsMax} steps`);
  const budget = budgets.get(variables) ?? new WorkBudget(expansionStepsMax, exceeded);
  budgets.set(variables, budget);
  return budget;
}

/** Returns variables that are read with `get` and share the budget of `base`. */
export function derivedLookup(base: Lookup, get: Lookup["get"]): Lookup {
  const lookup = { get };
  budgets.set(lookup, budgetOf(base));
  return lookup;
}

/** Expands the variables of a word and removes its quotes. Throws a Refusal for invalid syntax, and past a limit. */
export function expandWord(word: string, variables: Lookup, escapeToken: Escape): string {
  return new Expansion(word, variables, escapeToken).all(null);
}

/** Expands a line and splits it at whitespace, including the whitespace in its variables. */
export function expandWords(
  line: string,
  variables: Lookup,
  escapeToken: Escape,
): readonly string[] {
  const words = new Words();
  new Expansion(line, variables, escapeToken).all(words);
  return words.all();
}

class Expansion {
  readonly #chars: readonly string[];
  readonly #variables: Lookup;
  readonly #budget: WorkBudget;
  readonly #escape: Escape;
  #at = 0;
  #depth = 0;

  constructor(text: string, variables: Lookup, escapeToken: Escape) {
    this.#budget = budgetOf(variables);
    this.#chars = this.#split(text);
    this.#variables = variables;
    this.#escape = escapeToken;
  }

  all(words: Words | null): string {
    return this.#until(null, false, words);
  }

  /** Reads up to `stop`, or to the end. A pattern keeps its escapes. */
  #until(stop: string | null, isPattern: boolean, words: Words | null): string {
    let text = "";
    const add = (more: string, splits: boolean) => {
      text += more;
      if (text.length > wordCharactersMax) {
        throw new Refusal(`a word has more than ${wordCharactersMax} characters once expanded`);
      }
      words?.add(more, splits);
    };
    for (let char = this.#peek(); char !== undefined; char = this.#peek()) {
      if (char === stop) {
        this.#at++;
        return text;
      }
      if (char === "'") add(this.#singleQuoted(), false);
      else if (char === '"') add(this.#doubleQuoted(isPattern), false);
      else if (char === "$") add(this.#variable(), true);
      else {
        this.#at++;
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
    throw new Refusal(`unexpected end of statement while looking for matching ${stop}`);
  }

  #singleQuoted(): string {
    const end = this.#chars.indexOf("'", this.#at + 1);
    if (end < 0) {
      throw new Refusal("unexpected end of statement while looking for matching single-quote");
    }
    const text = this.#chars.slice(this.#at + 1, end).join("");
    this.#at = end + 1;
    return text;
  }

  #doubleQuoted(isPattern: boolean): string {
    this.#at++;
    let text = "";
    for (let char = this.#peek(); char !== undefined; char = this.#peek()) {
      if (char === "$") {
        text += this.#variable();
        continue;
      }
      this.#at++;
      if (char === '"') return text;
      const next = this.#peek();
      if (char === this.#escape) {
        if (next === undefined) break;
        if (next === '"' || next === "$" || next === this.#escape) {
          this.#at++;
          text += isPattern ? char + next : next;
          continue;
        }
      }
      text += char;
    }
    throw new Refusal("unexpected end of statement while looking for matching double-quote");
  }

  #variable(): string {
    const value = this.#substitution();
    this.#budget.spend(value.length);
    return value;
  }

  #split(text: string): string[] {
    this.#budget.spend(text.length * splitSteps);
    return [...text];
  }

  #substitution(): string {
    this.#at++;
    if (this.#peek() !== "{") {
      const name = this.#name();
      return name === "" ? "$" : (this.#variables.get(name) ?? "");
    }
    this.#at++;
    const first = this.#peek();
    if (first === undefined) throw new Refusal("syntax error: missing '}'");
    if (first === "{" || first === "}" || first === ":") {
      throw new Refusal("syntax error: bad substitution");
    }
    const name = this.#name();
    const value = this.#variables.get(name);
    const operator = this.#next();
    if (operator === "}") return value ?? "";
    if (operator === "/") return this.#replaced(value ?? "");
    if (operator === "#" || operator === "%") return this.#trimmed(value ?? "", operator);
    const countsEmpty = operator === ":";
    const kind = countsEmpty ? this.#next() : operator;
    if (kind === undefined || !"-+?".includes(kind)) {
      const shown = `${countsEmpty ? ":" : ""}${kind ?? ""}`;
      throw new Refusal(`unsupported modifier (${shown}) in substitution`);
    }
    const word = this.#closed("}");
    const isThere = value !== undefined && !(countsEmpty && value === "");
    if (kind === "+") return isThere ? word : "";
    if (isThere) return value;
    if (kind === "-") return word;
    const why = value === undefined ? "is not allowed to be unset" : "is not allowed to be empty";
    throw new Refusal(`${name}: ${word || why}`);
  }

  /** `${n#p}`, `${n##p}`, `${n%p}`, `${n%%p}`. */
  #trimmed(value: string, operator: "#" | "%"): string {
    const longest = this.#peek() === operator;
    if (longest) this.#at++;
    const pattern = patternOf(this.#closed("}", true));
    const fromStart = operator === "#";
    // The end of a text is the start of the same text backwards.
    const chars = fromStart ? this.#split(value) : this.#split(value).reverse();
    const ends = matchEnds(fromStart ? pattern : pattern.toReversed(), chars, 0, this.#budget);
    const rest = chars.slice((longest ? ends.at(-1) : ends[0]) ?? 0);
    return (fromStart ? rest : rest.reverse()).join("");
  }

  /** `${n/p/r}`, `${n//p/r}`. */
  #replaced(value: string): string {
    const isAll = this.#peek() === "/";
    if (isAll) this.#at++;
    const pattern = patternOf(this.#closed("/", true));
    const replacement = this.#closed("}");
    const chars = this.#split(value);
    // Where matches begin is where those of the reversed text end.
    const starts = matchEnds(pattern.toReversed(), chars.toReversed(), 0, this.#budget, true)
      .map((end) => chars.length - end)
      .reverse();
    let text = "";
    let done = 0;
    for (const start of starts) {
      if (start < done) continue;
      const end = matchEnds(pattern, chars, start, this.#budget).at(-1) ?? start;
      if (end === start) continue;
      this.#budget.spend(replacement.length);
      text += chars.slice(done, start).join("") + replacement;
      done = end;
      if (!isAll) break;
    }
    return text + chars.slice(done).join("");
  }

  #closed(stop: string, isPattern = false): string {
    const found = this.#chars.indexOf(stop, this.#at);
    if (found < 0) throw new Refusal(`syntax error: missing '${stop}'`);
    if (++this.#depth > expansionDepthMax) {
      throw new Refusal(`substitutions are nested more than ${expansionDepthMax} levels deep`);
    }
    const text = this.#until(stop, isPattern, null);
    this.#depth -= 1;
    return text;
  }

  /** Letters, digits and `_`; a number alone; or one of the shell's own. */
  #name(): string {
    const rest = this.#chars.slice(this.#at, this.#at + 1)[0] ?? "";
    if (/[@*#?\-$!]/.test(rest)) {
      this.#at++;
      return rest;
    }
    const wanted = /\p{Nd}/u.test(rest) ? /\p{Nd}/u : /[\p{L}\p{Nd}_]/u;
    let name = "";
    for (let char = this.#peek(); char !== undefined && wanted.test(char); char = this.#peek()) {
      name += char;
      this.#at++;
    }
    return name;
  }

  #peek(): string | undefined {
    return this.#chars[this.#at];
  }

  #next(): string | undefined {
    return this.#chars[this.#at++];
  }
}

/** Words that are split at blanks which nothing quotes. */
class Words {
  readonly #done: string[] = [];
  #word = "";

  add(text: string, splits: boolean): void {
    if (!splits) {
      this.#word += text;
      return;
    }
    for (const char of text) {
      if (!/\s/.test(char)) this.#word += char;
      else this.#end();
    }
  }

  all(): readonly string[] {
    this.#end();
    return this.#done;
  }

  #end(): void {
    if (this.#word !== "") this.#done.push(this.#word);
    this.#word = "";
  }
}

function patternOf(text: string): readonly Part[] {
  const chars = [...text];
  if (chars.length > patternCharactersMax) {
    throw new Refusal(`a pattern has more than ${patternCharactersMax} characters`);
  }
  const parts: Part[] = [];
  for (let at = 0; at < chars.length; at++) {
    const char = chars[at] ?? "";
    if (char === "*") parts.push(run);
    else if (char === "?") parts.push(anyOne);
    else if (char === "\\") parts.push(literal(chars[++at] ?? "\\"));
    else parts.push(literal(char));
  }
  return parts;
}

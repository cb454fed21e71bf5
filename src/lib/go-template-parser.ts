/** Parses a Go template into nodes, in one pass over its text. */
import { abbreviate } from "./abbreviate.ts";
import { Mistake, type Place, templateDepthMax, templateLengthMax } from "./go-template-limits.ts";
import type { WorkBudget } from "./work-budget.ts";

export type Expression =
  | { readonly kind: "value"; readonly value: unknown }
  | { readonly kind: "field"; readonly from: Expression | null; readonly path: readonly string[] }
  | { readonly kind: "variable"; readonly name: string }
  | { readonly kind: "call"; readonly name: string; readonly args: readonly Expression[] };
interface Action {
  readonly place: Place;
  readonly expression: Expression;
}
interface Block extends Action {
  readonly body: readonly Node[];
  readonly otherwise: readonly Node[];
}
export type Node =
  | { readonly kind: "text"; readonly text: string }
  | (Action & { readonly kind: "print" })
  | (Action & { readonly kind: "set"; readonly name: string })
  | (Block & { readonly kind: "if" | "with" })
  | (Block & { readonly kind: "range"; readonly names: readonly string[] });

type Token = { readonly text: string } | Place;
interface Context {
  /** The functions that the template may call, by name. */
  readonly functions: object;
  readonly steps: WorkBudget;
}

/** Throws a Mistake for an invalid template, and past a limit. */
export function parseTemplate(text: string, context: Context): readonly Node[] {
  if (text.length > templateLengthMax) {
    throw new Mistake(`the template has more than ${templateLengthMax} characters`);
  }
  return new BlockParser(tokenize(text, context.steps), context).nodes([], 0);
}

/** Runs `work`; a Mistake that has no position yet gets `place`. */
export function placed<T>(place: Place, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof Mistake) error.place ??= place;
    throw error;
  }
}

function tokenize(text: string, steps: WorkBudget): Token[] {
  const tokens: Token[] = [];
  for (let at = 0; ; ) {
    const open = text.indexOf("{{", at);
    if (open < 0) return [...tokens, { text: text.slice(at) }];
    const close = text.indexOf("}}", open);
    if (close < 0) {
      throw Object.assign(new Mistake("unclosed action"), { place: { offset: open, action: "" } });
    }
    steps.spend(1);
    let action = text.slice(open + 2, close);
    let before = text.slice(at, open);
    if (/^-\s/.test(action)) {
      before = before.trimEnd();
      action = action.slice(1);
    }
    at = close + 2;
    if (/\s-$/.test(action)) {
      action = action.slice(0, -1);
      while (/\s/.test(text[at] ?? "")) at += 1;
    }
    if (before !== "") tokens.push({ text: before });
    if (action.trimStart().startsWith("/*")) continue;
    tokens.push({ action: action.trim(), offset: close - action.trimStart().length });
  }
}

function deeper(depth: number): number {
  if (depth < templateDepthMax) return depth + 1;
  throw new Mistake(`the template is nested more than ${templateDepthMax} levels deep`);
}

class BlockParser {
  readonly #tokens: readonly Token[];
  readonly #context: Context;
  #at = 0;

  constructor(tokens: readonly Token[], context: Context) {
    this.#tokens = tokens;
    this.#context = context;
  }

  /** Reads nodes up to and including an action that starts with one of `stops`. */
  nodes(stops: readonly string[], depth: number): Node[] {
    const nodes: Node[] = [];
    for (;;) {
      const token = this.#tokens[this.#at++];
      if (token === undefined) break;
      if ("text" in token) {
        nodes.push({ kind: "text", text: token.text });
        continue;
      }
      const word = /^\S*/.exec(token.action)?.[0] ?? "";
      if (stops.includes(word)) return nodes;
      nodes.push(placed(token, () => this.#action(token, word, depth)));
    }
    if (stops.length > 0) throw new Mistake("unexpected EOF");
    return nodes;
  }

  #action(place: Place, word: string, depth: number): Node {
    const { action } = place;
    if (word === "end" || word === "else") throw new Mistake(`unexpected {{${word}}}`);
    if (word === "if" || word === "with" || word === "range") {
      return this.#block(word, place, action.slice(word.length).trim(), deeper(depth));
    }
    const [, name, value] = /^(\$\w+)\s*:?=\s*(\S.*)$/s.exec(action) ?? [];
    const expression = parseExpression(value ?? action, this.#context, depth);
    return name === undefined
      ? { kind: "print", place, expression }
      : { kind: "set", place, name, expression };
  }

  #block(kind: "if" | "with" | "range", place: Place, head: string, depth: number): Node {
    const body = this.nodes(["end", "else"], depth);
    const stop = this.#tokens[this.#at - 1];
    const closer = stop !== undefined && "action" in stop ? stop.action : "end";
    let otherwise: Node[] = [];
    if (closer.startsWith("else")) {
      const [, chained, condition] = /^else\s+(if|with)\s+(\S.*)$/s.exec(closer) ?? [];
      otherwise =
        condition === undefined
          ? this.nodes(["end"], depth)
          : [this.#block(chained === "with" ? "with" : "if", place, condition, deeper(depth))];
    }
    const named =
      kind === "range" ? /^(\$\w+)(?:\s*,\s*(\$\w+))?\s*:=\s*(\S.*)$/s.exec(head) : null;
    const expression = parseExpression(named?.[3] ?? head, this.#context, depth);
    if (kind !== "range") return { kind, place, expression, body, otherwise };
    const names = [named?.[1], named?.[2]].filter((name) => name !== undefined);
    return { kind, place, names, expression, body, otherwise };
  }
}

function parseExpression(text: string, context: Context, depth: number): Expression {
  const parser = new ExpressionParser(text, context);
  const expression = parser.pipeline(depth);
  if (parser.next() !== undefined) throw new Mistake("unexpected right paren");
  return expression;
}

class ExpressionParser {
  readonly #text: string;
  readonly #words: readonly string[];
  readonly #functions: object;
  #at = 0;

  constructor(text: string, { functions, steps }: Context) {
    this.#text = text;
    this.#words = lex(text, steps);
    this.#functions = functions;
  }

  next(): string | undefined {
    return this.#words[this.#at++];
  }

  /** Reads commands up to a closing parenthesis or the end. Each result is the last argument of the next command. */
  pipeline(outerDepth: number): Expression {
    let depth = outerDepth;
    let result = this.#command(depth);
    while (this.#words[this.#at] === "|") {
      this.#at += 1;
      depth = deeper(depth);
      const stage = this.#command(depth);
      if (stage.kind !== "call") {
        const shown = JSON.stringify(abbreviate(this.#text));
        throw new Mistake(`${shown}: only a function can follow a pipe`);
      }
      result = { ...stage, args: [...stage.args, result] };
    }
    // The first command ends up below all later stages, so the depth of the result is checked too.
    if (outerDepth + heightOf(result) > templateDepthMax) deeper(templateDepthMax);
    return result;
  }

  #command(depth: number): Expression {
    const firstWord = this.#words[this.#at];
    const terms: Expression[] = [];
    for (;;) {
      const word = this.#words[this.#at];
      if (word === undefined || word === "|" || word === ")") break;
      this.#at += 1;
      terms.push(word === "(" ? this.#parenthesized(deeper(depth)) : this.#term(word));
    }
    const [first, ...args] = terms;
    if (first === undefined) throw new Mistake("missing value for command");
    if (args.length === 0) return first;
    if (first.kind === "call" && firstWord !== "(") return { ...first, args };
    throw new Mistake(`can't give argument to non-function ${firstWord}`);
  }

  #parenthesized(depth: number): Expression {
    const inner = this.pipeline(depth);
    if (this.next() !== ")") throw new Mistake("unclosed left paren");
    const field = this.#words[this.#at] ?? "";
    if (!field.startsWith(".") || field.length === 1) return inner;
    this.#at += 1;
    return { kind: "field", from: inner, path: field.slice(1).split(".") };
  }

  #term(word: string): Expression {
    if (word === ".") return { kind: "field", from: null, path: [] };
    if (word.startsWith(".")) return { kind: "field", from: null, path: word.slice(1).split(".") };
    if (word.startsWith("$")) {
      const [name = "$", ...path] = word.split(".");
      const variable: Expression = { kind: "variable", name };
      return path.length === 0 ? variable : { kind: "field", from: variable, path };
    }
    if (word.startsWith('"')) return { kind: "value", value: unquote(word) };
    if (word.startsWith("`")) return { kind: "value", value: word.slice(1, -1) };
    if (/^-?\d+(\.\d+)?$/.test(word)) return { kind: "value", value: Number(word) };
    if (word === "true" || word === "false") return { kind: "value", value: word === "true" };
    if (word === "nil") return { kind: "value", value: null };
    if (Object.hasOwn(this.#functions, word)) return { kind: "call", name: word, args: [] };
    throw new Mistake(`function ${JSON.stringify(abbreviate(word))} not defined`);
  }
}

const heights = new WeakMap<Expression, number>();

/** Returns the number of levels below an expression. Each expression is measured once. */
function heightOf(expression: Expression): number {
  const from = expression.kind === "field" && expression.from !== null ? [expression.from] : [];
  const children = expression.kind === "call" ? expression.args : from;
  if (children.length === 0) return 0;
  const height =
    heights.get(expression) ??
    1 + children.reduce((highest, child) => Math.max(highest, heightOf(child)), 0);
  heights.set(expression, height);
  return height;
}

const wordPattern = /\s+|"(?:[^"\\]|\\.)*"|`[^`]*`|[()|]|[^\s()|"`]+/y;

function lex(text: string, steps: WorkBudget): string[] {
  const words: string[] = [];
  for (let at = 0; at < text.length; at = wordPattern.lastIndex) {
    wordPattern.lastIndex = at;
    const word = wordPattern.exec(text)?.[0];
    if (word === undefined) throw new Mistake(`unexpected ${JSON.stringify(text[at])} in operand`);
    if (word.trim() === "") continue;
    steps.spend(1);
    words.push(word);
  }
  return words;
}

function unquote(literal: string): string {
  try {
    return String(JSON.parse(literal));
  } catch {
    throw new Mistake(`invalid syntax: ${abbreviate(literal)}`);
  }
}

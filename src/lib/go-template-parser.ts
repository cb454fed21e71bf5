/** Parses a Go template into nodes, in one pass over its text. */
import { abbreviate } from "./abbreviate.ts";
import {
  type ActionLocation,
  TemplateError,
  templateDepthMax,
  templateLengthMax,
} from "./go-template-limits.ts";
import type { WorkBudget } from "./work-budget.ts";

export type Expression =
  | { readonly kind: "value"; readonly value: unknown }
  | {
      readonly kind: "field";
      readonly from: Expression | null;
      readonly path: readonly string[];
      /** The arguments of the method that the path ends with. */
      readonly args?: readonly Expression[];
    }
  | { readonly kind: "variable"; readonly name: string }
  | { readonly kind: "call"; readonly name: string; readonly args: readonly Expression[] };
interface Action {
  readonly place: ActionLocation;
  readonly expression: Expression;
}
interface Block extends Action {
  readonly body: readonly Node[];
  readonly elseBody: readonly Node[];
}
export type Node =
  | { readonly kind: "text"; readonly text: string }
  | (Action & { readonly kind: "print" })
  | (Action & { readonly kind: "set"; readonly name: string })
  | (Block & { readonly kind: "if" | "with" })
  | (Block & { readonly kind: "range"; readonly names: readonly string[] });

type Token = { readonly text: string } | ActionLocation;
interface ParseOptions {
  /** The functions that the template may call, by name. */
  readonly functions: object;
  /** Whether a field may be a method, and so may be given arguments. */
  readonly hasMethods?: boolean;
  readonly steps: WorkBudget;
}
interface Context extends ParseOptions {
  /** The operands by their text. Long templates repeat a few, and sharing them shortens garbage collection. */
  readonly terms: Map<string, Expression>;
}

/** Throws a TemplateError if the template is invalid or exceeds a limit. */
export function parseTemplate(text: string, options: ParseOptions): readonly Node[] {
  if (text.length > templateLengthMax) {
    throw new TemplateError(`the template has more than ${templateLengthMax} characters`);
  }
  const context: Context = { ...options, terms: new Map() };
  return new BlockParser(tokenize(text, context.steps), context).nodes([], 0);
}

/** Runs `work`. If it throws a TemplateError without a location, sets the error's location. */
export function withLocation<T>(location: ActionLocation, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof TemplateError) error.place ??= location;
    throw error;
  }
}

function tokenize(text: string, steps: WorkBudget): Token[] {
  const tokens: Token[] = [];
  for (let position = 0; ;) {
    const open = text.indexOf("{{", position);
    if (open < 0) {
      tokens.push({ text: text.slice(position) });
      return tokens;
    }
    const close = text.indexOf("}}", open);
    if (close < 0) {
      throw Object.assign(new TemplateError("unclosed action"), {
        place: { offset: open, action: "" },
      });
    }
    steps.spend(1);
    let action = text.slice(open + 2, close);
    let before = text.slice(position, open);
    if (action.startsWith("-") && /^-\s/.test(action)) {
      before = before.trimEnd();
      action = action.slice(1);
    }
    position = close + 2;
    if (action.endsWith("-") && /\s-$/.test(action)) {
      action = action.slice(0, -1);
      while (/\s/.test(text[position] ?? "")) position += 1;
    }
    if (before !== "") tokens.push({ text: before });
    if (action.trimStart().startsWith("/*")) continue;
    tokens.push({ action: action.trim(), offset: close - action.trimStart().length });
  }
}

function incrementDepth(depth: number): number {
  if (depth < templateDepthMax) return depth + 1;
  throw new TemplateError(`the template is nested more than ${templateDepthMax} levels deep`);
}

class BlockParser {
  readonly #tokens: readonly Token[];
  readonly #context: Context;
  #position = 0;

  constructor(tokens: readonly Token[], context: Context) {
    this.#tokens = tokens;
    this.#context = context;
  }

  /** Reads nodes up to and including an action that starts with one of `terminators`. */
  nodes(terminators: readonly string[], depth: number): Node[] {
    const nodes: Node[] = [];
    for (;;) {
      const token = this.#tokens[this.#position++];
      if (token === undefined) break;
      if ("text" in token) {
        nodes.push({ kind: "text", text: token.text });
        continue;
      }
      const name = /^\S*/.exec(token.action)?.[0] ?? "";
      if (terminators.includes(name)) return nodes;
      nodes.push(withLocation(token, () => this.#action(token, name, depth)));
    }
    if (terminators.length > 0) throw new TemplateError("unexpected EOF");
    return nodes;
  }

  #action(location: ActionLocation, word: string, depth: number): Node {
    const { action } = location;
    if (word === "end" || word === "else") throw new TemplateError(`unexpected {{${word}}}`);
    if (word === "if" || word === "with" || word === "range") {
      return this.#block(word, location, action.slice(word.length).trim(), incrementDepth(depth));
    }
    const assignment = /^(\$\w+)\s*:?=\s*(\S.*)$/s.exec(action);
    const name = assignment?.[1];
    const expression = parseExpression(assignment?.[2] ?? action, this.#context, depth);
    return name === undefined
      ? { kind: "print", place: location, expression }
      : { kind: "set", place: location, name, expression };
  }

  #block(
    kind: "if" | "with" | "range",
    location: ActionLocation,
    head: string,
    depth: number,
  ): Node {
    const body = this.nodes(["end", "else"], depth);
    const terminator = this.#tokens[this.#position - 1];
    const closingAction =
      terminator !== undefined && "action" in terminator ? terminator.action : "end";
    let elseBody: Node[] = [];
    if (closingAction.startsWith("else")) {
      const [, chained, condition] = /^else\s+(if|with)\s+(\S.*)$/s.exec(closingAction) ?? [];
      elseBody =
        condition === undefined
          ? this.nodes(["end"], depth)
          : [
              this.#block(
                chained === "with" ? "with" : "if",
                location,
                condition,
                incrementDepth(depth),
              ),
            ];
    }
    const rangeVariables =
      kind === "range" ? /^(\$\w+)(?:\s*,\s*(\$\w+))?\s*:=\s*(\S.*)$/s.exec(head) : null;
    const expression = parseExpression(rangeVariables?.[3] ?? head, this.#context, depth);
    if (kind !== "range") return { kind, place: location, expression, body, elseBody };
    const names = [rangeVariables?.[1], rangeVariables?.[2]].filter((name) => name !== undefined);
    return { kind, place: location, names, expression, body, elseBody };
  }
}

function parseExpression(text: string, context: Context, depth: number): Expression {
  const parser = new ExpressionParser(text, context);
  const expression = parser.pipeline(depth);
  if (parser.next() !== undefined) throw new TemplateError("unexpected right paren");
  return expression;
}

class ExpressionParser {
  readonly #text: string;
  readonly #words: readonly string[];
  readonly #functions: object;
  readonly #hasMethods: boolean;
  readonly #terms: Map<string, Expression>;
  #position = 0;

  constructor(text: string, { functions, hasMethods = false, steps, terms }: Context) {
    this.#terms = terms;
    this.#hasMethods = hasMethods;
    this.#text = text;
    this.#words = lex(text, steps);
    this.#functions = functions;
  }

  next(): string | undefined {
    return this.#words[this.#position++];
  }

  /** Reads commands up to a closing parenthesis or the end. Each result is the last argument of the next command. */
  pipeline(outerDepth: number): Expression {
    let depth = outerDepth;
    let result = this.#command(depth);
    while (this.#words[this.#position] === "|") {
      this.#position += 1;
      depth = incrementDepth(depth);
      const stage = this.#command(depth);
      if (!this.#takesArguments(stage)) {
        const quoted = JSON.stringify(abbreviate(this.#text));
        throw new TemplateError(`${quoted}: only a function can follow a pipe`);
      }
      result = { ...stage, args: [...(stage.args ?? []), result] };
    }
    // The first command becomes the deepest node of the tree, so the height of the result is
    // checked too.
    if (outerDepth + expressionHeight(result) > templateDepthMax) incrementDepth(templateDepthMax);
    return result;
  }

  #command(depth: number): Expression {
    const firstWord = this.#words[this.#position];
    const terms: Expression[] = [];
    for (;;) {
      const name = this.#words[this.#position];
      if (name === undefined || name === "|" || name.startsWith(")")) break;
      this.#position += 1;
      terms.push(name === "(" ? this.#parenthesized(incrementDepth(depth)) : this.#term(name));
    }
    const first = terms[0];
    if (first === undefined) throw new TemplateError("missing value for command");
    if (terms.length === 1) return first;
    if (this.#takesArguments(first) && (firstWord !== "(" || first.kind === "field"))
      return { ...first, args: terms.slice(1) };
    throw new TemplateError(`can't give argument to non-function ${firstWord}`);
  }

  #parenthesized(depth: number): Expression {
    const inner = this.pipeline(depth);
    // A field of the result is part of the closing word, because `(a) .B` is two operands.
    const [closing, ...path] = this.next()?.split(".") ?? [];
    if (closing !== ")") throw new TemplateError("unclosed left paren");
    return path.length === 0 ? inner : { kind: "field", from: inner, path };
  }

  #takesArguments(term: Expression): term is Extract<Expression, { kind: "call" | "field" }> {
    return term.kind === "call" || (this.#hasMethods && term.kind === "field");
  }

  #term(word: string): Expression {
    const term = this.#terms.get(word) ?? this.#parseTerm(word);
    this.#terms.set(word, term);
    return term;
  }

  #parseTerm(value: string): Expression {
    if (value === ".") return { kind: "field", from: null, path: [] };
    if (value.startsWith("."))
      return { kind: "field", from: null, path: value.slice(1).split(".") };
    if (value.startsWith("$")) {
      const [name = "$", ...path] = value.split(".");
      const variable: Expression = { kind: "variable", name };
      return path.length === 0 ? variable : { kind: "field", from: variable, path };
    }
    if (value.startsWith('"')) return { kind: "value", value: unquote(value) };
    if (value.startsWith("`")) return { kind: "value", value: value.slice(1, -1) };
    if (/^-?\d+(\.\d+)?$/.test(value)) return { kind: "value", value: Number(value) };
    if (value === "true" || value === "false") return { kind: "value", value: value === "true" };
    if (value === "nil") return { kind: "value", value: null };
    if (Object.hasOwn(this.#functions, value)) return { kind: "call", name: value, args: [] };
    throw new TemplateError(`function ${JSON.stringify(abbreviate(value))} not defined`);
  }
}

const heights = new WeakMap<Expression, number>();

/** Returns the number of levels below an expression. Each expression is measured once. */
function expressionHeight(expression: Expression): number {
  const from = expression.kind === "field" && expression.from !== null ? [expression.from] : [];
  const children = "args" in expression ? [...from, ...(expression.args ?? [])] : from;
  if (children.length === 0) return 0;
  const height =
    heights.get(expression) ??
    1 + children.reduce((highest, child) => Math.max(highest, expressionHeight(child)), 0);
  heights.set(expression, height);
  return height;
}

const wordPattern = /\s+|"(?:[^"\\]|\\.)*"|`[^`]*`|\)\.[^\s()|"`]+|[()|]|[^\s()|"`]+/y;

function lex(text: string, steps: WorkBudget): string[] {
  const words: string[] = [];
  for (let position = 0; position < text.length; position = wordPattern.lastIndex) {
    wordPattern.lastIndex = position;
    const name = wordPattern.exec(text)?.[0];
    if (name === undefined)
      throw new TemplateError(`unexpected ${JSON.stringify(text[position])} in operand`);
    if (name.trim() === "") continue;
    steps.spend(1);
    words.push(name);
  }
  return words;
}

function unquote(literal: string): string {
  try {
    return String(JSON.parse(literal));
  } catch {
    throw new TemplateError(`invalid syntax: ${abbreviate(literal)}`);
  }
}

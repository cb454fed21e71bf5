/** Parses a Dockerfile into nodes with raw arguments (BuildKit frontend/dockerfile/parser). */

import { failure } from "../../lib/errors.ts";
import type { Escape } from "./expand.ts";
import { findHeredocs, type HeredocText } from "./heredoc.ts";
import {
  instructionCharactersMax,
  instructionsMax,
  lineCharactersMax,
  linesMax,
} from "./limits.ts";
import { InstructionError, parseError, withLineNumber } from "./parse-error.ts";
import { parseNameValues, splitFlags, splitQuotedWords } from "./raw-words.ts";

export interface Node {
  /** The instruction name in lowercase. */
  readonly name: string;
  readonly flags: readonly string[];
  /** The arguments. For ENV and LABEL, names and values alternate. */
  readonly args: readonly string[];
  /** True if the arguments were written as a JSON array. */
  readonly isJson: boolean;
  readonly heredocs: readonly HeredocText[];
  /** The nested instruction of ONBUILD. */
  readonly trigger: Node | null;
  /** The instruction joined into one line, without comments. */
  readonly text: string;
  readonly line: number;
  /** The line on which the instruction ends. */
  readonly lastLine: number;
}
export interface ParsedFile {
  readonly nodes: readonly Node[];
  readonly escape: Escape;
  /** The frontend named by `# syntax=`, or empty if there is none. */
  readonly syntax: string;
  /** The options of `# check=`, or empty if there are none. */
  readonly check: string;
  readonly warnings: readonly string[];
}

/** Parses the text of a Dockerfile. Throws ShoalError("invalid") with the line number. */
export function parseFile(text: string): ParsedFile {
  const reader = new Reader(text);
  const nodes: Node[] = [];
  for (let node = reader.next(); node !== null; node = reader.next()) {
    if (nodes.push(node) > instructionsMax) {
      throw parseError(node.line, `a Dockerfile can have at most ${instructionsMax} instructions`);
    }
  }
  if (nodes.length === 0) throw failure("invalid", "file with no instructions");
  const { check, warnings } = reader;
  // A Dockerfile that is a script names its frontend on the second line.
  const syntax = reader.syntax || (/^#!.*\n#\s*syntax\s*=(.+)/i.exec(text)?.[1]?.trim() ?? "");
  return { nodes, escape: reader.escape, syntax, check, warnings };
}

/** Parses a single instruction, such as an ONBUILD trigger stored in an image. */
export function parseLine(text: string, escapeToken: Escape, line: number): Node {
  return withLineNumber(line, () => parseNode(text, escapeToken, line));
}

class Reader {
  escape: Escape = "\\";
  syntax = "";
  check = "";
  readonly warnings: string[] = [];
  readonly #lines: readonly string[];
  #lineIndex = 0;
  readonly #directives = new Set<string>();
  #inDirectives = true;
  #characters = 0;
  /**
   * Maps the text of each line to the index of its last occurrence. Built when a heredoc delimiter
   * is first looked up.
   */
  #lastIndexByText: ReadonlyMap<string, number> | null = null;

  constructor(text: string) {
    this.#lines = (text.endsWith("\n") ? text.slice(0, -1) : text).split("\n", linesMax + 1);
    if (this.#lines.length > linesMax) {
      throw parseError(linesMax + 1, `a Dockerfile can have at most ${linesMax} lines`);
    }
  }

  next(): Node | null {
    while (this.#lineIndex < this.#lines.length) {
      const start = this.#lineIndex + 1;
      const line = this.#readLogicalLine();
      if (line.trim() === "") continue;
      this.#characters += line.length;
      if (this.#characters > instructionCharactersMax) {
        const limit = `${instructionCharactersMax} characters, excluding comments and heredocs`;
        throw parseError(start, `the instructions of a Dockerfile can have at most ${limit}`);
      }
      const lastLine = this.#lineIndex;
      const node = {
        ...withLineNumber(start, () => parseNode(line, this.escape, start)),
        lastLine,
      };
      const instructionNode = node.trigger ?? node;
      const allowsHeredocs =
        ["add", "copy", "run"].includes(instructionNode.name) && !instructionNode.isJson;
      return allowsHeredocs && line.includes("<<") ? this.#withHeredocs(node, start) : node;
    }
    return null;
  }

  /**
   * Joins the continuation lines of one instruction, skipping comments and empty lines between
   * them.
   */
  #readLogicalLine(): string {
    const first = this.#readLine().trimStart();
    this.#readDirective(first);
    if (first.startsWith("#")) return "";
    let [line, continues] = this.#stripContinuation(first);
    if (continues && line === "") return "";
    let hasEmptyLine = false;
    while (continues && this.#lineIndex < this.#lines.length) {
      const next = this.#readLine();
      const trimmed = next.trim();
      hasEmptyLine ||= trimmed === "";
      if (trimmed === "" || trimmed.startsWith("#")) continue;
      const [fragment, nextContinues] = this.#stripContinuation(next);
      line += fragment;
      continues = nextContinues;
    }
    if (hasEmptyLine) this.warnings.push(`Empty continuation line found in: ${line}`);
    return line;
  }

  /** Strips a trailing continuation escape. Returns the line and whether it continues. */
  #stripContinuation(line: string): [string, boolean] {
    const trimmed = line.replace(/(?<![ \t])[ \t]+$/, "");
    const withoutEscape = trimmed.slice(0, -1);
    const continues = trimmed.endsWith(this.escape) && !withoutEscape.endsWith(this.escape);
    return continues ? [withoutEscape, true] : [line, false];
  }

  /**
   * Reads a parser directive such as `# escape=`. Directives are only recognized at the top of the
   * file.
   */
  #readDirective(line: string): void {
    if (!this.#inDirectives) return;
    const match = /^#\s*([a-zA-Z][a-zA-Z0-9]*)\s*=(.+)$/s.exec(line);
    const name = match?.[1]?.toLowerCase() ?? "";
    this.#inDirectives = ["check", "escape", "syntax"].includes(name);
    if (!this.#inDirectives) return;
    if (this.#directives.has(name)) {
      throw parseError(this.#lineIndex, `only one ${name} parser directive can be used`);
    }
    this.#directives.add(name);
    const value = match?.[2]?.trim() ?? "";
    if (name === "syntax") this.syntax = value;
    if (name === "check") this.check = value;
    if (name !== "escape") return;
    if (value !== "\\" && value !== "`") {
      // This is BuildKit's wording.
      throw parseError(this.#lineIndex, `invalid escape token '${value}' does not match \` or \\`);
    }
    this.escape = value;
  }

  #withHeredocs(node: Node, start: number): Node {
    const hasLine = (text: string) => {
      this.#lastIndexByText ??= new Map(this.#lines.map((line, index) => [line.trim(), index]));
      return (this.#lastIndexByText.get(text) ?? -1) >= this.#lineIndex;
    };
    const heredocs = findHeredocs(node.text, hasLine).map((heredoc) => {
      let text = "";
      let hint = "";
      for (;;) {
        if (this.#lineIndex >= this.#lines.length)
          throw parseError(start, `unterminated heredoc${hint}`);
        const line = this.#readLine();
        const possibleDelimiter = heredoc.stripsTabs ? line.replace(/^\t+/, "") : line;
        if (possibleDelimiter === heredoc.name) return { ...heredoc, text };
        // As in BuildKit and in shells, the delimiter must be alone on its line.
        if (possibleDelimiter.trim() === heredoc.name) {
          hint ||= `; line ${this.#lineIndex} has whitespace around ${heredoc.name}`;
        }
        text += `${line}\n`;
      }
    });
    const { trigger } = node;
    const withBodies = { ...node, heredocs, lastLine: this.#lineIndex };
    return trigger === null ? withBodies : { ...withBodies, trigger: { ...trigger, heredocs } };
  }

  #readLine(): string {
    const line = this.#lines[this.#lineIndex++] ?? "";
    if (line.length > lineCharactersMax) {
      throw parseError(
        this.#lineIndex,
        `dockerfile line greater than max allowed size of ${lineCharactersMax}`,
      );
    }
    return line;
  }
}

function parseNode(text: string, escapeToken: Escape, line: number, isTrigger = false): Node {
  const [, word = "", rest = ""] = /^\s*(\S+)\s*([\s\S]*)$/.exec(text) ?? [];
  const name = word.toLowerCase();
  const { flags, after: remainder } = splitFlags(rest, escapeToken);
  const args = remainder.trim();
  const lines = { line, lastLine: line };
  const base = {
    name,
    flags,
    isJson: false,
    heredocs: [],
    trigger: null,
    text: text.trim(),
    ...lines,
  };
  switch (name) {
    case "cmd":
    case "entrypoint":
    case "run":
    case "shell": {
      const list = parseJsonArray(args);
      return { ...base, args: list ?? (args === "" ? [] : [args]), isJson: list !== null };
    }
    case "add":
    case "copy":
    case "volume": {
      const list = parseJsonArray(args);
      return { ...base, args: list ?? splitAtWhitespace(args), isJson: list !== null };
    }
    case "env":
    case "label":
      return { ...base, args: parseNameValues(name.toUpperCase(), args, escapeToken) };
    case "arg":
      return { ...base, args: splitQuotedWords(args, escapeToken) };
    case "expose":
    case "from":
      return { ...base, args: splitAtWhitespace(args) };
    case "healthcheck": {
      const [, kind = "", command = ""] = /^(\S*)\s*([\s\S]*)$/.exec(args) ?? [];
      const list = parseJsonArray(command);
      const commands = list ?? (command === "" ? [] : [command]);
      return { ...base, args: kind === "" ? [] : [kind, ...commands], isJson: list !== null };
    }
    case "onbuild":
      // A nested ONBUILD is rejected later, so its own trigger is not parsed.
      if (args === "" || isTrigger) return { ...base, args: [] };
      return { ...base, args: [], trigger: parseNode(args, escapeToken, line, true) };
    default:
      return { ...base, args: args === "" ? [] : [args] };
  }
}

/**
 * Parses the JSON array form. Returns null if the text is not valid JSON, which means it is the
 * shell form.
 */
function parseJsonArray(text: string): readonly string[] | null {
  if (!text.startsWith("[")) return null;
  let list: unknown;
  try {
    list = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
  if (Array.isArray(list) && list.every((item) => typeof item === "string")) return list;
  throw new InstructionError(
    "when using JSON array syntax, arrays must be comprised of strings only",
  );
}

function splitAtWhitespace(text: string): readonly string[] {
  return text.split(/\s+/).filter((word) => word !== "");
}

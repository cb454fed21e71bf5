/** A Dockerfile as instructions with their raw arguments (BuildKit frontend/dockerfile/parser). */

import { failure } from "../../lib/errors.ts";
import type { Escape } from "./expand.ts";
import { findHeredocs, type HeredocText } from "./heredoc.ts";
import {
  instructionCharactersMax,
  instructionsMax,
  lineCharactersMax,
  linesMax,
} from "./limits.ts";
import { onLine, parseError, Refusal } from "./parse-error.ts";
import { builderFlags, nameValues, quotedWords } from "./raw-words.ts";

export interface Node {
  /** Lower case. */
  readonly name: string;
  readonly flags: readonly string[];
  /** Names and values in turn for ENV and LABEL. */
  readonly args: readonly string[];
  /** The arguments were a JSON array. */
  readonly isJson: boolean;
  readonly heredocs: readonly HeredocText[];
  /** Of ONBUILD. */
  readonly trigger: Node | null;
  /** In one line, without comments. */
  readonly text: string;
  readonly line: number;
  /** The line that it ends in. */
  readonly lastLine: number;
}
export interface ParsedFile {
  readonly nodes: readonly Node[];
  readonly escape: Escape;
  /** The frontend that `# syntax=` names; empty: none. */
  readonly syntax: string;
  readonly warnings: readonly string[];
}

/** Parses the text of a Dockerfile. Throws ShoalError("invalid") with the line. */
export function parseFile(text: string): ParsedFile {
  const reader = new Reader(text);
  const nodes: Node[] = [];
  for (let node = reader.next(); node !== null; node = reader.next()) {
    if (nodes.push(node) > instructionsMax) {
      throw parseError(node.line, `a Dockerfile can have at most ${instructionsMax} instructions`);
    }
  }
  if (nodes.length === 0) throw failure("invalid", "file with no instructions");
  const { syntax, warnings } = reader;
  return { nodes, escape: reader.escape, syntax, warnings };
}

/** Parses one instruction, such as the trigger that an image keeps. */
export function parseLine(text: string, escapeToken: Escape, line: number): Node {
  return onLine(line, () => nodeOf(text, escapeToken, line));
}

class Reader {
  escape: Escape = "\\";
  syntax = "";
  readonly warnings: string[] = [];
  readonly #lines: readonly string[];
  #at = 0;
  readonly #directives = new Set<string>();
  #inDirectives = true;
  #characters = 0;
  /** The index of the last line with each text, built when a heredoc delimiter is first looked up. */
  #lastLines: ReadonlyMap<string, number> | null = null;

  constructor(text: string) {
    this.#lines = (text.endsWith("\n") ? text.slice(0, -1) : text).split("\n", linesMax + 1);
    if (this.#lines.length > linesMax) {
      throw parseError(linesMax + 1, `a Dockerfile can have at most ${linesMax} lines`);
    }
  }

  next(): Node | null {
    while (this.#at < this.#lines.length) {
      const start = this.#at + 1;
      const line = this.#joined();
      if (line.trim() === "") continue;
      this.#characters += line.length;
      if (this.#characters > instructionCharactersMax) {
        const limit = `${instructionCharactersMax} characters without comments and heredocs`;
        throw parseError(start, `the instructions of a Dockerfile can have at most ${limit}`);
      }
      const lastLine = this.#at;
      const node = { ...onLine(start, () => nodeOf(line, this.escape, start)), lastLine };
      const subject = node.trigger ?? node;
      const mayHave = ["add", "copy", "run"].includes(subject.name);
      return mayHave && line.includes("<<") ? this.#withHeredocs(node, start) : node;
    }
    return null;
  }

  /** One instruction's lines as one. Comments and empty lines within are no part of it. */
  #joined(): string {
    const first = this.#take().trimStart();
    this.#readDirective(first);
    if (first.startsWith("#")) return "";
    let [line, goesOn] = this.#continued(first);
    if (goesOn && line === "") return "";
    let hasEmpty = false;
    while (goesOn && this.#at < this.#lines.length) {
      const next = this.#take();
      const trimmed = next.trim();
      hasEmpty ||= trimmed === "";
      if (trimmed === "" || trimmed.startsWith("#")) continue;
      const [more, again] = this.#continued(next);
      line += more;
      goesOn = again;
    }
    if (hasEmpty) this.warnings.push(`Empty continuation line found in: ${line}`);
    return line;
  }

  /** The line without the escape that continues it, and whether one did. */
  #continued(line: string): [string, boolean] {
    const trimmed = line.replace(/(?<![ \t])[ \t]+$/, "");
    const before = trimmed.slice(0, -1);
    const goesOn = trimmed.endsWith(this.escape) && !before.endsWith(this.escape);
    return goesOn ? [before, true] : [line, false];
  }

  /** `# escape=` and its like count only before everything else. */
  #readDirective(line: string): void {
    if (!this.#inDirectives) return;
    const match = /^#\s*([a-zA-Z][a-zA-Z0-9]*)\s*=(.+)$/s.exec(line);
    this.#inDirectives = match !== null;
    const name = match?.[1]?.toLowerCase() ?? "";
    if (!["check", "escape", "syntax"].includes(name)) return;
    if (this.#directives.has(name)) {
      throw parseError(this.#at, `only one ${name} parser directive can be used`);
    }
    this.#directives.add(name);
    const value = match?.[2]?.trim() ?? "";
    if (name === "syntax") this.syntax = value;
    if (name !== "escape") return;
    if (value !== "\\" && value !== "`") {
      throw parseError(this.#at, `invalid escape token '${value}' does not match \` or \\`);
    }
    this.escape = value;
  }

  #withHeredocs(node: Node, start: number): Node {
    const hasLine = (text: string) => {
      this.#lastLines ??= new Map(this.#lines.map((line, at) => [line.trim(), at]));
      return (this.#lastLines.get(text) ?? -1) >= this.#at;
    };
    const heredocs = findHeredocs(node.text, hasLine).map((heredoc) => {
      let text = "";
      let hint = "";
      for (;;) {
        if (this.#at >= this.#lines.length) throw parseError(start, `unterminated heredoc${hint}`);
        const line = this.#take();
        const end = heredoc.dropsTabs ? line.replace(/^\t+/, "") : line;
        if (end === heredoc.name) return { ...heredoc, text };
        // As in BuildKit and in shells, the delimiter must be alone on its line.
        if (end.trim() === heredoc.name) {
          hint ||= `; line ${this.#at} has whitespace around ${heredoc.name}`;
        }
        text += `${line}\n`;
      }
    });
    const { trigger } = node;
    const whole = { ...node, heredocs, lastLine: this.#at };
    return trigger === null ? whole : { ...whole, trigger: { ...trigger, heredocs } };
  }

  #take(): string {
    const line = this.#lines[this.#at++] ?? "";
    if (line.length > lineCharactersMax) {
      throw parseError(
        this.#at,
        `dockerfile line greater than max allowed size of ${lineCharactersMax}`,
      );
    }
    return line;
  }
}

function nodeOf(text: string, escapeToken: Escape, line: number, isTrigger = false): Node {
  const [, word = "", rest = ""] = /^\s*(\S+)\s*([\s\S]*)$/.exec(text) ?? [];
  const name = word.toLowerCase();
  const { flags, after } = builderFlags(rest);
  const args = after.trim();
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
      const list = jsonList(args);
      return { ...base, args: list ?? (args === "" ? [] : [args]), isJson: list !== null };
    }
    case "add":
    case "copy":
    case "volume": {
      const list = jsonList(args);
      return { ...base, args: list ?? blankSeparated(args), isJson: list !== null };
    }
    case "env":
    case "label":
      return { ...base, args: nameValues(name.toUpperCase(), args, escapeToken) };
    case "arg":
      return { ...base, args: quotedWords(args, escapeToken) };
    case "expose":
    case "from":
      return { ...base, args: blankSeparated(args) };
    case "healthcheck": {
      const [, kind = "", command = ""] = /^(\S*)\s*([\s\S]*)$/.exec(args) ?? [];
      const list = jsonList(command);
      const commands = list ?? (command === "" ? [] : [command]);
      return { ...base, args: kind === "" ? [] : [kind, ...commands], isJson: list !== null };
    }
    case "onbuild":
      // A trigger that is ONBUILD itself is refused later, so its own trigger is not parsed.
      if (args === "" || isTrigger) return { ...base, args: [] };
      return { ...base, args: [], trigger: nodeOf(args, escapeToken, line, true) };
    default:
      return { ...base, args: args === "" ? [] : [args] };
  }
}

/** Null for text that is no JSON, which is meant for a shell. */
function jsonList(text: string): readonly string[] | null {
  if (!text.startsWith("[")) return null;
  let list: unknown;
  try {
    list = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
  if (Array.isArray(list) && list.every((item) => typeof item === "string")) return list;
  throw new Refusal("when using JSON array syntax, arrays must be comprised of strings only");
}

function blankSeparated(text: string): readonly string[] {
  return text.split(/\s+/).filter((word) => word !== "");
}

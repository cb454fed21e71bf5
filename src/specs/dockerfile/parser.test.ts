/**
 * Verifies that Dockerfiles parse as they do in Docker, using BuildKit's test cases and various
 * line endings and encodings.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type Escape, expandWord, expandWords } from "./expand.ts";
import { InstructionError } from "./parse-error.ts";
import { type Node, parseFile } from "./parser.ts";
import { decodeSourceText } from "./source-text.ts";

const data = join(process.env["SHOAL_SHARED"] ?? "../shared", "data/dockerfile");
const folder = existsSync(data) ? data : "";
const hasSharedData = folder !== "";
const missing = !hasSharedData ? " (skipped: no shared/data/dockerfile beside the project)" : "";
const cases = (name: string) => (folder === "" ? ["none"] : readdirSync(join(folder, name)));
const read = (...path: readonly string[]) => readFileSync(join(folder, ...path));

/** Formats a node the way BuildKit prints its syntax tree. */
function printed(node: Node): string {
  const flags = node.flags.length === 0 ? "" : ` [${node.flags.map(quoted).join(" ")}]`;
  if (node.trigger !== null) return `(${node.name}${flags} ${printed(node.trigger)})`;
  const isPairs = node.name === "env" || node.name === "label";
  const first = node.text.split(/\s+/)[1] ?? "";
  const separator = first.includes("=") ? '"="' : '""';
  const args = node.args.flatMap((arg, at) =>
    isPairs && at % 2 === 1 ? [quoted(arg), separator] : [quoted(arg)],
  );
  return `(${[node.name + flags, ...args].join(" ")})`;
}
/** Quotes a string like Go's %q. */
function quoted(text: string): string {
  return JSON.stringify(text).replace("\\u0000", "\\x00");
}

describe(`BuildKit's Dockerfiles${missing}`, () => {
  test.skipIf(!hasSharedData).each(cases("testfiles"))("%s", (name) => {
    const { nodes } = parseFile(decodeSourceText(read("testfiles", name, "Dockerfile")));
    expect(`${nodes.map(printed).join("\n")}\n`).toBe(String(read("testfiles", name, "result")));
  });
  test.skipIf(!hasSharedData).each(cases("testfiles-negative"))("rejects %s", (name) => {
    const text = decodeSourceText(read("testfiles-negative", name, "Dockerfile"));
    expect(() => parseFile(text)).toThrow();
  });
});

describe(`BuildKit's expansions${missing}`, () => {
  const lines = (name: string) => (folder === "" ? [] : String(read(name)).split("\n"));
  test.skipIf(!hasSharedData)("expands variables in words", () => {
    const variables = new Map(
      Object.entries({ PWD: "/home", SHELL: "bash", KOREAN: "한국어", NULL: "" }),
    );
    const wrong: string[] = [];
    for (const line of lines("envVarTest")) {
      if (line.trim() === "" || /^(#|W\|)/.test(line)) continue;
      const [, word = "", wanted = ""] = line.split("|").map((part) => part.trim());
      const found = outcomeOf(() => expandWord(word, variables, "\\"));
      if (found !== wanted) wrong.push(`${word}: ${found} instead of ${wanted}`);
    }
    expect(wrong).toEqual([]);
  });
  test.skipIf(!hasSharedData)("splits lines into words", () => {
    const variables = new Map<string, string>();
    const wrong: string[] = [];
    for (const line of lines("wordsTest")) {
      if (line === "" || line.startsWith("#")) continue;
      const [, name, value = ""] = /^ENV ([^=]+)=(.*)$/.exec(line) ?? [];
      if (name !== undefined) {
        variables.set(name, value);
        continue;
      }
      const [text = "", wanted = ""] = line.split("|");
      const found = outcomeOf(() => expandWords(text.trim(), variables, "\\").join(","));
      if (found !== wanted.replace(/^ /, "")) wrong.push(`${text}: ${found}, not${wanted}`);
    }
    expect(wrong).toEqual([]);
  });
});

function outcomeOf(work: () => string): string {
  try {
    return work();
  } catch (error) {
    if (error instanceof InstructionError) return "error";
    throw error;
  }
}

const plain = "FROM a\nRUN echo x \\\n  y\n";
test.each([
  ["a byte order mark", `\ufeff${plain}`, "utf8"],
  ["Windows line ends", plain.replaceAll("\n", "\r\n"), "utf8"],
  ["old Macintosh line ends", plain.replaceAll("\n", "\r"), "utf8"],
  ["UTF-16, as PowerShell writes it", `\ufeff${plain}`, "utf16le"],
  ["no line end at its end", plain.trimEnd(), "utf8"],
] as const)("parses a file with %s", (_name, text, encoding) => {
  const { nodes } = parseFile(decodeSourceText(Buffer.from(text, encoding)));
  expect(nodes.map(({ args, line }) => [line, ...args])).toEqual([
    [1, "a"],
    [2, "echo x   y"],
  ]);
});

test("parses heredoc names, tabs, quotes, several heredocs on one line, and heredocs in triggers", () => {
  const text =
    'RUN <<-EOF cat\n\ta\n\tEOF\nCOPY <<one <<"two" /x/\n1\none\n$2\ntwo\nONBUILD RUN <<E\nb\nE\nRUN echo "<<no"\n';
  const { nodes } = parseFile(text);
  expect(nodes.map(({ heredocs }) => heredocs.map(({ name, text }) => [name, text]))).toEqual([
    [["EOF", "\ta\n"]],
    [
      ["one", "1\n"],
      ["two", "$2\n"],
    ],
    [["E", "b\n"]],
    [],
  ]);
  expect(nodes[1]?.heredocs.map(({ expandsVariables }) => expandsVariables)).toEqual([true, false]);
  expect(nodes[2]?.trigger?.heredocs).toHaveLength(1);
});

test.each([
  ["FROM a\nENV x\n", "dockerfile parse error on line 2: ENV must have two arguments"],
  ["\n# only\n", "file with no instructions"],
  ["FROM a\n\nRUN <<E\nx\n", "dockerfile parse error on line 3: unterminated heredoc"],
  ["# escape=x\nFROM a", "invalid escape token 'x' does not match ` or \\"],
  ["# escape=`\n# escape=`\nFROM a", "only one escape parser directive can be used"],
  [`FROM a\nRUN ${"x".repeat(70_000)}`, "line 2: dockerfile line greater than max allowed size"],
])("rejects %j with its line number", (text, message) => {
  expect(() => parseFile(text)).toThrow(message);
});

test("supports the backtick escape character, and matches pathological patterns quickly", () => {
  const backtick: Escape = "`";
  const { nodes, escape: found } = parseFile("# escape=`\nFROM a `\n  as b\nRUN dir c:\\\n");
  expect(found).toBe(backtick);
  expect(nodes[1]?.args).toEqual(["dir c:\\"]);
  const variables = new Map([["A", "a".repeat(20_000)]]);
  expect(expandWord(`\${A##${"*a".repeat(60)}b}`, variables, backtick)).toHaveLength(20_000);
});

test.each([
  ["{P#/*/}", "lib/x.tar.gz"],
  ["{P##*/}", "x.tar.gz"],
  ["{P%.*}", "/usr/lib/x.tar"],
  ["{P%%.*}", "/usr/lib/x"],
  ["{P/\\//-}", "-usr/lib/x.tar.gz"],
  ["{P//\\//-}", "-usr-lib-x.tar.gz"],
  ["{P//?r/R}", "/uR/lib/x.taR.gz".replace("taR", "tR")],
  ["{NONE/a/b}", ""],
])("$%s", (word, wanted) => {
  expect(expandWord(`$${word}`, new Map([["P", "/usr/lib/x.tar.gz"]]), "\\")).toBe(wanted);
});

/** Compares the parser with the system's shell, on random files. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { parseVariableFile } from "./variable-file.ts";

const seed = Number(process.env["SHOAL_TEST_SEED"] ?? 1);
const plain = [..."ab0/:=,.-_%+@^!*?[]{}#é"];
const special = [..."$`\\'\"~;&|<>() \t\n\u00a0", "$a", "{a}", " #", "'\\''"];
const body = fc
  .array(
    fc.oneof(
      { arbitrary: fc.constantFrom(...plain), weight: 3 },
      { arbitrary: fc.constantFrom(...special), weight: 1 },
    ),
    { maxLength: 6 },
  )
  .map((parts) => parts.join(""));
const file = fc
  .tuple(
    fc.constantFrom("", "  ", "export ", "# it's a comment\n"),
    fc.constantFrom("", "'", '"'),
    body,
    fc.constantFrom("", "", " ", "\t# it's a \"comment", "#a", "\u00a0"),
  )
  .filter(([, quote, text]) => quote !== "" || !text.includes("\n"))
  .map(([prefix, quote, text, suffix]) => `${prefix}V=${quote}${text}${quote}${suffix}\n`);

/** Returns the value of V, or null unless the parser reports that a shell reads the same. */
function readClearValue(text: string): string | null {
  const [first, ...others] = parseVariableFile(text);
  const isClear = first?.kind === "assignment" && first.ambiguity === null && others.length === 0;
  return isClear ? first.value : null;
}

/** Loads each file in a shell that has no programs, and an empty working directory. */
function readInShell(files: readonly string[]): string[] {
  const cwd = mkdtempSync(join(tmpdir(), "shoal-variables-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const input = files.map((text) => `unset V\n${text}printf '%s\\0' "$V"\n`).join("");
  const env = { PATH: cwd, HOME: "/home/user", a: "expanded" };
  const { stdout, stderr } = spawnSync("/bin/sh", { input, cwd, env, encoding: "utf8" });
  expect(stderr).toBe("");
  return stdout.split("\0").slice(0, -1);
}

test("a value without an ambiguity is the one that sh reads", async () => {
  const samples = await fc.sample(file, { seed, numRuns: 5_000 });
  const files = samples.filter((text) => readClearValue(text) !== null);
  expect(files.length).toBeGreaterThan(1_000);
  const values = readInShell(files);
  expect(files.map((text, index) => [text, values[index]])).toEqual(
    files.map((text) => [text, readClearValue(text)]),
  );
});

test("single quotes, as the errors advise, preserve every value of one line", async () => {
  const samples = await fc.sample(body, { seed, numRuns: 1_000 });
  const values = samples.filter((value) => !value.includes("\n"));
  const files = values.map((value) => `V='${value.replaceAll("'", "'\\''")}' # comment\n`);
  expect(files.map(readClearValue)).toEqual(values);
  expect(readInShell(files)).toEqual(values);
});

test.for(["a#b", "#a", "a$", "a~b", "k3y==", "{a,b}", "*", "a!b", '"a\\b$"', ""])(
  "V=%s is not ambiguous",
  (text) => {
    expect(readClearValue(`V=${text}`)).not.toBeNull();
  },
);

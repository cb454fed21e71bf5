/** Goal: files stay small, say what they are, and hide nothing. How: their text. */
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { longFunctions } from "./long-functions.ts";

const linesMax = 600;
const functionLinesMax = 120;
/** Files of a folder of src/io, with their tests. */
const filesMax = 15;
const roots = ["src", "sim", "cluster-tests", "bench", "conformance"];
const files = roots.flatMap((root) =>
  readdirSync(root, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts"))
    .map((file) => join(root, file)),
);
const texts = new Map(files.map((file) => [file, readFileSync(file, "utf8")]));

test("no file is longer than a reader can hold", () => {
  expect(files.length).toBeGreaterThan(100);
  const long = files.filter((file) => (texts.get(file) ?? "").split("\n").length > linesMax);
  expect(long).toEqual([]);
});

test("no function is longer than a reader can hold", () => {
  const found = files.flatMap((file) =>
    longFunctions(texts.get(file) ?? "", functionLinesMax).map((where) => `${file}:${where}`),
  );
  expect(found).toEqual([]);
});

test("functions are measured without the groups of tests in them", () => {
  const body = "work();\n".repeat(5);
  const text = `function long(\n  a: A,\n): B {\n${body}}\ndescribe("a", () => {\n${body}  test("b", () => {\n${body}  });\n});\n`;
  expect(longFunctions(text, 5)).toEqual(["3 ): B {", '16 test("b", () => {']);
});

test("a folder of src/io holds one subject", () => {
  const counts = new Map<string, number>();
  for (const file of files) {
    if (!file.startsWith("src/io/")) continue;
    counts.set(dirname(file), (counts.get(dirname(file)) ?? 0) + 1);
  }
  expect(counts.size).toBeGreaterThan(5);
  expect([...counts].filter(([, count]) => count > filesMax)).toEqual([]);
});

test("every source file starts with a sentence that says what it is", () => {
  const silent = files.filter(
    (file) => !/\.(test|sim)\.ts$/.test(file) && !/^\/\*\*[\s*]*\S/.test(texts.get(file) ?? ""),
  );
  expect(silent).toEqual([]);
});

test("nothing is left for later or hidden from the tools", () => {
  const hidden = /TODO|FIXME|@ts-ignore|@ts-expect-error|biome-ignore|\bas any\b|catch \{\s*\}/;
  const found = files.flatMap((file) =>
    (texts.get(file) ?? "")
      .split("\n")
      .flatMap((line, index) =>
        hidden.test(line) ? [`${file}:${index + 1}: ${line.trim()}`] : [],
      ),
  );
  expect(found).toEqual([]);
});

test("comments begin with their noun, not with a riddle", () => {
  const opening = /^\s*(\/\*\*|\/\/|\*) +(What|Who|Whoever|Whose|Whom)\b/;
  const found = files.flatMap((file) =>
    (texts.get(file) ?? "")
      .split("\n")
      .flatMap((line, index) =>
        opening.test(line) ? [`${file}:${index + 1}: ${line.trim()}`] : [],
      ),
  );
  expect(found).toEqual([]);
});

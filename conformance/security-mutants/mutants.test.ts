// Verifies that the mutants still match the native core's source, by applying each change as text.
// script/security-mutants builds and runs them.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { without } from "./copy.ts";
import { items, type SecurityMutant } from "./mutant.ts";
import { mutants } from "./mutants/index.ts";
import { isCaught, markdown, sumUp, testName } from "./table.ts";

const MUTANTS_MIN = 60;

test("every mutant matches the source and has a unique name", () => {
  expect(mutants.length).toBeGreaterThanOrEqual(MUTANTS_MIN);
  expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length);
  for (const mutant of mutants) expect(() => without(mutant, process.cwd())).not.toThrow();
});

test("every item on the security checklist has a mutant", () => {
  expect([...new Set(mutants.map(({ item }) => item))].sort()).toEqual([...items].sort());
});

test("a mutant with several changes gives a reason", () => {
  for (const { name, removals, because } of mutants) {
    expect([name, because !== undefined]).toEqual([name, removals.length > 1]);
  }
});

test("every mutant's test exists in the source", () => {
  for (const mutant of mutants) {
    const { crate, target, name } = mutant.test;
    const folder = join("native/crates", crate.replace(/^shoal-/, ""));
    const last = name.split("::").at(-1) ?? "";
    const found = rustFiles(join(folder, target.startsWith("--") ? "src" : "tests")).some(
      (file) => {
        const text = readFileSync(file, "utf8");
        return text.includes(`fn ${last}()`) || text.includes(`"${last}"`);
      },
    );
    expect([mutant.name, testName(mutant.test), found]).toEqual([
      mutant.name,
      testName(mutant.test),
      true,
    ]);
  }
});

test.each([
  ["present twice", { find: "fn ", replace: "" }, "its text occurs"],
  ["missing", { find: "no such words", replace: "" }, "its text occurs 0 times"],
  ["the same as before", { find: "pub fn check(", replace: "pub fn check(" }, "changes nothing"],
])("rejects a mutant whose text is %s", (_, change, why) => {
  const mutant = made({ removals: [{ file: "runtime/src/id.rs", ...change }] });
  expect(() => without(mutant, process.cwd())).toThrow(why);
});

test("rejects a mutant in a missing file", () => {
  const mutant = made({ removals: [{ file: "runtime/src/nothing.rs", find: "a", replace: "b" }] });
  expect(() => without(mutant, process.cwd())).toThrow("there is no such file");
});

test("applies several changes to one file in order", () => {
  const file = "runtime/src/id.rs";
  const removals = [
    { file, find: "pub fn check(", replace: "pub fn looked_at(" },
    { file, find: "pub fn looked_at(", replace: "pub fn seen(" },
  ];
  const text = without(made({ removals }), process.cwd()).get(file);
  expect(text).toContain("pub fn seen(");
});

test("the table shows whether each mutant's test catches it", () => {
  const mutant = made({ because: "twice" });
  const outcomes = [
    { mutant, seconds: 1, verdict: { kind: "failed", said: "a | b" } },
    { mutant, seconds: 1, verdict: { kind: "passed" } },
    { mutant, seconds: 1, verdict: { kind: "does not compile", said: "error[E1]" } },
  ] as const;
  expect(markdown(outcomes)).toContain("| wrong (twice) | runtime/src id::tests::x | a \\| b |");
  expect(markdown(outcomes)).toContain("| NOT CAUGHT |");
  expect(markdown(outcomes)).toContain("| DOES NOT COMPILE error[E1] |");
  expect(sumUp(outcomes)).toContain("1 of 3 mutants");
  expect(outcomes.map(isCaught)).toEqual([true, false, false]);
});

function rustFiles(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".rs"))
    .map((name) => join(folder, name));
}

function made(parts: Partial<SecurityMutant>): SecurityMutant {
  const test = { crate: "shoal-runtime", target: "--lib", name: "id::tests::x" } as const;
  return { name: "one", item: "limits", what: "wrong", removals: [], test, ...parts };
}

// Goal: the mutants fit the source, and our checks bite. Method: a handful of mutants, each caught within its first seeds; script/mutants tries all of them.
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { simulate } from "./checks.ts";
import { type Copy, copyOf, copyWith, mutated, removeCopy } from "./copy.ts";
import { type Mutant, mutants } from "./mutants.ts";
import { silenceMutants } from "./silence-mutants.ts";
import { markdown, sumUp } from "./table.ts";

/** Caught in the first seeds, one of each kind: a vote, a commit, a snapshot, a read, a disk. */
const handful = [
  "vote-before-save",
  "leader-counts-itself-early",
  "conflict-kept",
  "read-before-applied",
  "saved-without-sync",
];
const seedsMax = 10;
const limitMs = 50_000;
const silenceSeedsMax = 40;
const silenceLimitMs = 180_000;

let base = "";
let whole: Copy;
beforeAll(() => {
  base = mkdtempSync(join(tmpdir(), "shoal-mutants-"));
  whole = copyOf(process.cwd(), join(base, "whole"));
}, limitMs);
afterAll(() => removeCopy(base));

test("every mutant fits the source, under a name of its own", () => {
  expect(mutants.length).toBeGreaterThanOrEqual(24);
  expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length);
  for (const mutant of mutants)
    expect(() => mutated(mutant, whole.sources.get(mutant.file))).not.toThrow();
});

test("every pitfall has a mutant, but for those that the simulator's own state machine answers for", () => {
  const covered = new Set(mutants.map(({ pitfall }) => pitfall));
  const absent = Array.from({ length: 22 }, (_, at) => String(at + 1)).filter(
    (n) => !covered.has(n),
  );
  // Client retries and what is applied: sessions and state hashes are the simulator's (sim/raft/registers.ts).
  expect(absent).toEqual(["16", "17"]);
});

test.each([
  ["there twice", "a b a", "its text is there 2 times"],
  ["not there", "b", "its text is there 0 times"],
  ["in a file that is not there", undefined, "does not import"],
])("a mutant whose text is %s stops the tool", (_, text, why) => {
  expect(() => mutated(made({ find: "a", replace: "c" }), text)).toThrow(why);
});

test("a mutant that changes nothing stops the tool", () => {
  expect(() => mutated(made({ find: "a", replace: "a" }), "a")).toThrow("changes nothing");
  expect(mutated(made({ find: "a", replace: "$&c" }), "ab")).toBe("$&cb");
});

test("the table says what caught a mutant, and what nothing caught", () => {
  const mutant = made({});
  const caught = { kind: "caught", by: "simulator", seeds: 3, said: "a | b" } as const;
  const outcomes = [
    { mutant, verdict: caught },
    { mutant, verdict: { kind: "clean", seeds: 9 } as const },
  ];
  expect(markdown(outcomes)).toContain("| simulator | 3 | a \\| b |");
  expect(markdown(outcomes)).toContain("| NOT CAUGHT | 9 |");
  expect(sumUp(outcomes)).toContain("1 of 2 mutants caught");
});

test("a copy of the source as it is, is clean", { timeout: limitMs }, async () => {
  // Few seeds: sim/raft/seeds.sim.ts runs them all on the source itself.
  const seeds = 2;
  expect(await simulate(whole.folder, 1, seeds, limitMs)).toEqual({ kind: "clean", seeds });
});

test.each(handful)("%s is caught", { timeout: limitMs }, async (name) => {
  const mutant = mutants.find((one) => one.name === name);
  expect(mutant).toBeDefined();
  const folder = join(base, name);
  copyWith(whole, mutant as Mutant, folder);
  expect(await simulate(folder, 1, seedsMax, limitMs)).toMatchObject({
    kind: "caught",
    by: "simulator",
  });
});

test.each(silenceMutants)("$name is caught", { timeout: silenceLimitMs }, async (mutant) => {
  const folder = join(base, mutant.name);
  copyWith(whole, mutant, folder);
  const verdict = await simulate(folder, 1, silenceSeedsMax, silenceLimitMs, "silence");
  expect(verdict).toMatchObject({
    kind: "caught",
    said: expect.stringContaining(mutant.violation),
  });
});

function made(parts: Partial<Mutant>): Mutant {
  const all = { name: "one", pitfall: "1", what: "wrong", file: "f.ts", find: "a", replace: "b" };
  return { ...all, ...parts };
}

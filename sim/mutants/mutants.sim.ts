// Verifies that all mutants match the source, and that a sample of them is caught within the first
// seeds. script/mutants runs all of them.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { simulate, type Verdict } from "./checks.ts";
import { applyMutant, type Copy, createCopy, createMutatedCopy, removeCopy } from "./copy.ts";
import { exclusiveMutants, exclusiveViolation } from "./exclusive-mutants.ts";
import { imageMutants } from "./image-mutants.ts";
import { type Mutant, mutants } from "./mutants.ts";
import { silenceMutants } from "./silence-mutants.ts";
import { formatMarkdown, summarize } from "./table.ts";
import { volumeMutants, volumeViolation } from "./volume-mutants.ts";

/**
 * Mutants that are caught in the first seeds, one each for votes, commits, log conflicts, reads and
 * the disk.
 */
const sampleMutants = [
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
/** The first exclusive mutants are caught in a few seeds. `ALL_MUTANTS=1` also runs the others. */
const exclusiveSampleSize = 2;
const exclusiveSeedsMax = 150;

let base = "";
let original: Copy;
beforeAll(() => {
  base = mkdtempSync(join(tmpdir(), "shoal-mutants-"));
  original = createCopy(process.cwd(), join(base, "whole"));
}, limitMs);
afterAll(() => removeCopy(base));

test("every mutant matches the source and has a unique name", () => {
  expect(mutants.length).toBeGreaterThanOrEqual(24);
  expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length);
  for (const mutant of [...mutants, ...exclusiveMutants, ...imageMutants, ...volumeMutants])
    expect(() => applyMutant(mutant, original.sources.get(mutant.file))).not.toThrow();
});

test("every pitfall has a mutant, except those that concern the simulator's own state machine", () => {
  const covered = new Set(mutants.map(({ pitfall }) => pitfall));
  const absent = Array.from({ length: 22 }, (_, at) => String(at + 1)).filter(
    (n) => !covered.has(n),
  );
  // These cover client retries and applied state. Sessions and state hashes belong to the simulator
  // (sim/raft/registers.ts).
  expect(absent).toEqual(["16", "17"]);
});

test.each([
  ["present twice", "a b a", "its text occurs 2 times"],
  ["missing", "b", "its text occurs 0 times"],
  ["in a missing file", undefined, "does not import"],
])("rejects a mutant whose text is %s", (_, text, reason) => {
  expect(() => applyMutant(createMutant({ find: "a", replace: "c" }), text)).toThrow(reason);
});

test("rejects a mutant that changes nothing", () => {
  expect(() => applyMutant(createMutant({ find: "a", replace: "a" }), "a")).toThrow(
    "changes nothing",
  );
  expect(applyMutant(createMutant({ find: "a", replace: "$&c" }), "ab")).toBe("$&cb");
});

test("the table shows which check caught each mutant, and which mutants survived", () => {
  const mutant = createMutant({});
  const caught = { kind: "caught", by: "simulator", seeds: 3, message: "a | b" } as const;
  const outcomes = [
    { mutant, verdict: caught },
    { mutant, verdict: { kind: "clean", seeds: 9 } as const },
  ];
  expect(formatMarkdown(outcomes)).toContain("| simulator | 3 | a \\| b |");
  expect(formatMarkdown(outcomes)).toContain("| NOT CAUGHT | 9 |");
  expect(summarize(outcomes)).toContain("1 of 2 mutants caught");
});

test("an unmodified copy passes the checks", { timeout: limitMs }, async () => {
  // A few seeds are enough, because sim/raft/seeds.sim.ts runs all of them on the original source.
  const seeds = 2;
  expect(await simulate(original.directory, 1, seeds, limitMs)).toEqual({ kind: "clean", seeds });
});

test.each(sampleMutants)("%s is caught", { timeout: limitMs }, async (name) => {
  const mutant = mutants.find((candidate) => candidate.name === name);
  expect(mutant).toBeDefined();
  const folder = join(base, name);
  createMutatedCopy(original, mutant as Mutant, folder);
  expect(await simulate(folder, 1, seedsMax, limitMs)).toMatchObject({
    kind: "caught",
    by: "simulator",
  });
});

test.each(silenceMutants)("$name is caught", { timeout: silenceLimitMs }, async (mutant) => {
  const verdict = await simulateScenario(mutant, "silence", silenceSeedsMax);
  expect(verdict).toMatchObject({
    kind: "caught",
    message: expect.stringContaining(mutant.violation),
  });
});

for (const [index, mutant] of exclusiveMutants.entries()) {
  test.runIf(index < exclusiveSampleSize || process.env["ALL_MUTANTS"] === "1")(
    `${mutant.name} is caught`,
    { timeout: silenceLimitMs },
    async () => {
      const verdict = await simulateScenario(mutant, "exclusive", exclusiveSeedsMax);
      expect(verdict).toMatchObject({
        kind: "caught",
        message: expect.stringMatching(exclusiveViolation),
      });
    },
  );
}

test.each(volumeMutants)("$name is caught", { timeout: silenceLimitMs }, async (mutant) => {
  const verdict = await simulateScenario(mutant, "volumes", exclusiveSeedsMax);
  expect(verdict).toMatchObject({
    kind: "caught",
    message: expect.stringMatching(volumeViolation),
  });
});

test.each(imageMutants)("$name is caught", { timeout: silenceLimitMs }, async (mutant) => {
  const verdict = await simulateScenario(mutant, "images", silenceSeedsMax);
  expect(verdict).toMatchObject({
    kind: "caught",
    message: expect.stringContaining("removed the last copy"),
  });
});

function simulateScenario(mutant: Mutant, scenario: string, seedCount: number): Promise<Verdict> {
  const { name, firstSeed = 1 } = mutant;
  const folder = join(base, name);
  createMutatedCopy(original, mutant, folder);
  return simulate(folder, firstSeed, firstSeed + seedCount - 1, silenceLimitMs, scenario);
}

function createMutant(parts: Partial<Mutant>): Mutant {
  const all = { name: "one", pitfall: "1", what: "wrong", file: "f.ts", find: "a", replace: "b" };
  return { ...all, ...parts };
}

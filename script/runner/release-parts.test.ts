import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { computeKey, deriveSeed, listParts, releasedCommits } from "./release-parts.ts";
import { reportPart } from "./release-report.ts";
import { judge } from "./verdict.ts";

const clusterSources = new Map([
  ["cluster-tests/volumes/a.cluster.ts", 'read("docs/recover.md")'],
  ["cluster-tests/new/b.cluster.ts", 'import { run } from "../lib/tutorial.ts";'],
  ["cluster-tests/lib/tutorial.ts", 'read("docs/tutorial.md")'],
]);
const layout = { clusterSources, serverParts: ["install"], otherHostsParts: ["https", "mesh"] };
const parts = listParts(layout, false);
const names = parts.map(({ name }) => name);

/** Returns the parts whose results are lost if this file changes. */
function listAffected(path: string): readonly string[] {
  const [before, after] = [new Map([[path, "1"]]), new Map([[path, "2"]])];
  return parts
    .filter((part) => computeKey(part, before, []) !== computeKey(part, after, []))
    .map(({ name }) => name);
}

test.each([
  ["docs/operate/https.md", ["unit"]],
  ["CHANGELOG.md", ["unit"]],
  ["src/raft/core.test.ts", ["unit"]],
  ["sim/seeds.sim.ts", ["unit", "sim"]],
  ["docs/recover.md", ["unit", "cluster-data"]],
  ["docs/tutorial.md", ["unit", "cluster-other"]],
  ["cluster-tests/volumes/a.cluster.ts", ["unit", "cluster-data"]],
  ["src/raft/core.ts", names.filter((name) => name !== "native" && name !== "fuzz")],
  ["native/crates/net/src/lib.rs", names],
  ["package.json", names],
])("a change of %s repeats only the parts that use it", (path, expected) => {
  expect(listAffected(path)).toEqual(expected);
});

test("a sample does not count as the exhaustive form, nor one seed as another", () => {
  const keys = [...parts, ...listParts(layout, true)]
    .filter(({ name }) => name === "cluster-data")
    .flatMap((part) => ["1", "2"].map((seed) => computeKey(part, new Map(), [seed])));
  expect(new Set(keys).size).toBe(4);
  expect(new Set(keys.map(deriveSeed)).size).toBe(4);
});

test("a new folder of cluster tests needs no entry", () => {
  const command = parts.find(({ name }) => name === "cluster-other")?.command;
  expect(command).toBe("script/test --sample cluster new");
});

test("the estimates leave 10 of a release's 150 minutes for its builds", () => {
  expect(parts.reduce((sum, { minutes }) => sum + (minutes ?? 0), 0)).toBeLessThanOrEqual(140);
});

test("an upgrade is tested from each release that RELEASES.md lists", () => {
  const rows = readFileSync("RELEASES.md", "utf8").matchAll(/^\| `([0-9a-f]+)` \|/gm);
  expect([...rows].map(([, commit]) => commit).reverse()).toEqual(releasedCommits);
});

test("the report names each skipped test, and a failure before the pass", () => {
  const skips = [{ name: "moves a database", reason: "inapplicable" } as const];
  const result = { file: "a.cluster.ts", seconds: 1, passed: 1, failures: [], skips };
  const { summary } = judge([result], { isStrict: true, excuses: [] });
  const attempt = { seconds: 90, seed: 7, commit: "0123456789", log: "" };
  const attempts = [false, true].map((hasSucceeded) => ({ ...attempt, hasSucceeded }));
  expect(reportPart("data", attempts, `output\n${summary}`).split("\n")).toEqual([
    "data: FAILED after 2 min at commit 01234567, with the seed 7",
    "data: passed in 2 min at commit 01234567, with the seed 7",
    "  Skipped because they do not apply to this implementation or client (1):",
    "    a.cluster.ts",
    "      moves a database",
    "",
  ]);
});

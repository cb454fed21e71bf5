import { existsSync, readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { excuses } from "./excuses.ts";
import { readInventory } from "./inventory.ts";
import { listJobs } from "./jobs.ts";
import { listNames, planRun } from "./plan.ts";
import { parseRequest } from "./request.ts";
import { shareCount } from "./rotation.ts";
import { findSkipReason } from "./skips.ts";
import { fullTierFiles, quickFiles } from "./tiers.ts";

const inventory = readInventory();
const plan = (line: string) => planRun(parseRequest(line.split(" ").filter(Boolean)), inventory);
const listPaths = (line: string) => plan(line).files.map(({ path }) => path);
const listKinds = (line: string) => [...new Set(plan(line).files.map(({ kind }) => kind))].sort();
const levels = ["cluster", "native", "sim", "unit"];

describe("tiers", () => {
  test("the quick tier and the rest have each test and each check of the full tier once", () => {
    expect([...listPaths(""), ...listPaths("--rest")].sort()).toEqual(listPaths("--all"));
    expect([...plan("").checks, ...plan("--rest").checks]).toEqual(plan("--all").checks);
    expect(listPaths("--all")).toEqual(levels.flatMap(listPaths).sort());
  });

  test("the jobs of the workflow have each test of the full tier once", () => {
    const workflow = readFileSync(".github/workflows/test.yml", "utf8");
    const lines = [...workflow.matchAll(/arguments: (?:""|(.*)) \}/g)].map(([, line = ""]) => line);
    expect(lines.flatMap(listPaths).sort()).toEqual(listPaths("--all"));
  });

  test("the quick tier has every level, and installs nothing", () => {
    expect(listKinds("")).toEqual(levels);
    expect(plan("")).toMatchObject({ checks: ["typescript", "rust"], setup: [] });
  });

  test("no test of the quick tier depends on a program that only the full tier installs", () => {
    const basic = /^has(Core|Docker|EngineApi|Git|RootAndCore|SharedData|Xfs)$/;
    const others = listPaths("").flatMap((path) => {
      const conditions = readFileSync(path, "utf8").match(/\.(runIf|skipIf)\([^)]*/g) ?? [];
      const names = conditions.join().match(/\bhas[A-Z]\w+/g) ?? [];
      return names.filter((name) => !basic.test(name)).map((name) => `${path}: ${name}`);
    });
    expect(others).toEqual([]);
  });

  test("the lists of the tiers and of the excuses name files that exist", () => {
    const paths = listPaths("--all");
    const parts = [...quickFiles, ...Object.values(fullTierFiles).flat()];
    const countFiles = (part: string) => paths.filter((path) => path.includes(part)).length;
    expect(parts.filter((part) => countFiles(part) !== 1)).toEqual([]);
    const excused = excuses.flatMap(({ tests }) => Object.keys(tests));
    expect(excused.filter((path) => !existsSync(path))).toEqual([]);
  });

  test.each([
    ["--rest", ["clients", "tools"]],
    ["--long", ["clients", "long", "tools"]],
    ["sim", []],
    ["native", ["tools"]],
    ["hosts https", ["hosts", "tools"]],
    ["arm64", ["arm64", "tools"]],
  ])("script/test %s installs %j", (line, extras) => {
    expect(plan(line).setup.toSorted()).toEqual(extras);
  });

  test.each(["--long", "--sample", "all", "--share 3"])("%s alone means the full tier", (line) => {
    expect(listPaths(line)).toEqual(listPaths("--all"));
  });
});

describe("the rotation", () => {
  const listLong = (line: string) =>
    plan(line).files.flatMap(({ path, depth }) => (depth === "short" ? [] : [path]));
  const rotated = Array.from({ length: shareCount }, (_, index) =>
    listLong(`--all --share ${index + 1}`),
  ).flat();

  test("the shares have each file with long tests once", () => {
    const long = inventory.tests.filter(({ hasLongTests }) => hasLongTests);
    expect(rotated.toSorted()).toEqual(long.map(({ path }) => path));
  });

  test("every file that skips a test as long is in a share", () => {
    const skipsLong = (path: string) => {
      const conditions = readFileSync(path, "utf8").match(/(?<=\.(runIf|skipIf)\()[^)]*/g) ?? [];
      return findSkipReason(conditions, "short") === "long";
    };
    const paths = listPaths("--all").filter((path) => !path.startsWith("script/"));
    expect(paths.filter(skipsLong).filter((path) => !rotated.includes(path))).toEqual([]);
  });

  test("the commit chooses a share", () => {
    expect(listLong("--all --share commit")).toEqual(
      listLong(`--all --share ${inventory.shareOfCommit}`),
    );
  });
});

test.each(["", "--all --share 4", "volumes", "hosts https"])(
  "the jobs of script/test %s have each file once, after its build",
  (line) => {
    const jobs = listJobs(plan(line), inventory.durations);
    const files = jobs.flatMap((job) => ("files" in job ? job.files : []));
    expect(files.map(({ path }) => path).sort()).toEqual(listPaths(line));
    const names = jobs.map(({ name }) => name);
    expect(new Set(names).size).toBe(names.length);
    expect(jobs.filter(({ after }) => after && !names.includes(after))).toEqual([]);
  },
);

describe("names", () => {
  test("every feature is a name", () => {
    const features = readdirSync("src/features").filter((name) => !name.includes("."));
    expect(listNames(inventory)).toEqual(expect.arrayContaining(features));
  });

  test.each(["volumes", "sleep"])("%s has tests at all levels", (name) => {
    expect(listKinds(name)).toEqual(levels);
  });

  test("a name selects whole words, Rust modules and scenarios", () => {
    const tests = [
      { kind: "unit", path: "src/features/maps/a.test.ts" },
      { kind: "unit", path: "src/cli/bitmaps.test.ts" },
      { kind: "cluster", path: "cluster-tests/failures/lost-map.cluster.ts" },
      { kind: "hosts", path: "cluster-tests/hosts/maps.hosts.ts" },
      { kind: "sim", path: "sim/scenarios.sim.ts" },
      { kind: "native", path: "native/crates/net/src/lib.rs" },
      { kind: "native", path: "native/crates/oci/src/lib.rs" },
    ] as const;
    const rustSources = ["native/crates/net/src/maps/mod.rs", "native/crates/oci/src/run.rs"];
    const small = {
      tests,
      rustSources,
      durations: inventory.durations,
      shareOfCommit: 1,
      folders: ["maps"],
      hostsParts: [],
      scenarios: ["maps", "x"],
    };
    expect(planRun(parseRequest(["maps"]), small).files).toMatchObject([
      tests[0],
      tests[2],
      { ...tests[4], filters: ["maps"] },
      { ...tests[5], filters: ["maps::"] },
    ]);
  });

  test.each([
    ["canary", "src/manager/orchestrator/canary.test.ts"],
    ["volume", "cluster-tests/volumes/plugins.cluster.ts"],
    ["./src/scheduler/", "src/scheduler/heap.test.ts"],
  ])("%s selects %s", (name, path) => {
    expect(listPaths(name)).toContain(path);
  });

  test.each(["src/scheduler/heap.test.ts", "native/crates/net/src/lib.rs"])(
    "the path %s selects only its file",
    (path) => expect(listPaths(path)).toEqual([path]),
  );

  test("a kind selects folders or parts", () => {
    const folders = listPaths("cluster logs mesh").map((path) => path.split("/")[1]);
    expect(new Set(folders)).toEqual(new Set(["logs", "mesh"]));
    expect(plan("hosts https apt").files[0]?.filters).toEqual(["^https: ", "^apt: "]);
  });
});

test.each([
  ["volmues", /no tests named "volmues".*\nFolders: access, .* volumes, /],
  ["src/(", /no tests named "src\/\("/],
  ["cluster nothing", /no part "nothing": use access, /],
  ["hosts nothing", /no part "nothing": use .*https/],
  ["unit raft", /have no parts/],
  ["--all raft", /exclude each other/],
  ["--all --rest", /exclude each other/],
  ["--seed x", /invalid seed "x"/],
  ["--shard 4/3", /invalid shard "4\/3"/],
  ["--share 11", /invalid share "11"/],
  ["--long --share 1", /give one of them/],
  ["--fast", /--fast.*see script\/test --help/],
])("script/test %s is refused", (line, message) => {
  expect(() => plan(line)).toThrow(message);
});

/** Finds the tests of the checkout in the current directory. */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { readDurations } from "./durations.ts";
import type { Inventory } from "./plan.ts";
import { findShareOfCommit } from "./rotation.ts";
import { bootsGuests, type Kind, type TestFile } from "./tiers.ts";

const listingMsMax = 120_000;
const longTestWords = /\b(isLong|isFullSize|SHOAL_LONG_TESTS"\])/;
const parents = ["src", "src/features", "src/tools", "cluster-tests", "native/crates"];

export function readInventory(): Inventory {
  const tests = listVitestFiles();
  const rustSources = listEntries("native/crates", true)
    .filter((entry) => entry.endsWith(".rs"))
    .map((entry) => join("native/crates", entry));
  // These are the files from which Cargo builds test programs.
  const programs = rustSources
    .filter((path) =>
      /^native\/crates\/[^/]+\/(src\/(lib|main)|tests\/[^/]+(\/main)?)\.rs$/.test(path),
    )
    .map((path): TestFile => ({ kind: "native", path }));
  const hostsFiles = tests.filter(({ kind }) => kind === "hosts").map(({ path }) => path);
  return {
    tests: [...tests, ...programs].sort((a, b) => (a.path < b.path ? -1 : 1)),
    rustSources,
    folders: parents.flatMap((parent) => listEntries(parent)).filter((name) => !name.includes(".")),
    hostsParts: listHostsParts(hostsFiles),
    durations: readDurations(),
    shareOfCommit: findShareOfCommit(),
    scenarios: findWords(["sim/scenarios.sim.ts"], /^ {2}"?([a-z-]+)"?: \(/gm),
  };
}

/** Returns the words before the colon in the names of the tests of these files. */
export function listHostsParts(files: readonly string[]): readonly string[] {
  return findWords(files, /^test\(\s*.([a-z-]+): /gm);
}

function listVitestFiles(): readonly TestFile[] {
  // The default loader writes to node_modules, which a user may only be able to read.
  const args = ["list", "--filesOnly", "--json", "--configLoader=native"];
  const output = execFileSync("node_modules/.bin/vitest", args, {
    encoding: "utf8",
    timeout: listingMsMax,
  });
  const files: { file: string; projectName: Kind }[] = JSON.parse(output);
  return files.map(({ file, projectName: kind }) => {
    const [path, source] = [relative(".", file), readFileSync(file, "utf8")];
    const isOfRunner = path.startsWith("script/runner/");
    return {
      kind,
      path,
      hasLongTests: !isOfRunner && !bootsGuests(kind) && longTestWords.test(source),
      mocksModules: /\bvi\.(mock|doMock|resetModules)\(/.test(source),
      sharedWorkers: /= sharedSwarm\((\d)\)/.exec(source)?.[1],
    };
  });
}

function listEntries(folder: string, recursive = false): readonly string[] {
  return existsSync(folder) ? readdirSync(folder, { recursive, encoding: "utf8" }) : [];
}

function findWords(files: readonly string[], pattern: RegExp): readonly string[] {
  const matches = files
    .filter((file) => existsSync(file))
    .flatMap((file) => [...readFileSync(file, "utf8").matchAll(pattern)]);
  return [...new Set(matches.map(([, word = ""]) => word))].sort();
}

// Compares the commands and labels of the product with those that the operator uses.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createRandom } from "../sim/random.ts";
import { type CommandSpec, type GroupSpec, listSubcommands } from "../src/cli/command.ts";
import { listCurrent } from "../src/cli/flag.ts";
import { loadCommandTree } from "../src/cli/program.ts";
import { allLabels, findLabel } from "../src/model/labels.ts";
import { allThemes, drawStackFile, editStackFile } from "./edits.ts";
import { renderStackFile, teams } from "./stack-file.ts";
import { unusedCommands, unusedLabels } from "./unused.ts";
import { verbs } from "./verbs/all.ts";

const listFiles = (directory: string) =>
  readdirSync(join(import.meta.dirname, directory))
    .filter((file) => /(?<!\.test)\.ts$/.test(file))
    .map((file) => join(import.meta.dirname, directory, file));

/** The code that runs commands, without its comments and its notes for the transcript. */
const source = [
  ...["verbs", "judges", "nodes"].flatMap(listFiles),
  join(import.meta.dirname, "household.ts"),
]
  .map((file) => readFileSync(file, "utf8"))
  .join("\n")
  .replace(/^\s*(\/\/|\/?\*).*$|\.note\([^;]*;/gm, "");

function listCommands(spec: CommandSpec | GroupSpec): string[] {
  const below = listCurrent(listSubcommands(spec)).flatMap(listCommands);
  return [
    ...("commands" in spec ? [] : [spec.name]),
    ...below.map((rest) => `${spec.name} ${rest}`),
  ];
}

const isUnder = (line: string, command: string) => `${line} `.startsWith(`${command} `);

/** Returns the commands with which a string begins. `${tool}` and `"$0"` stand for `shoal` too. */
function findCommands(code: string, commands: readonly string[]): ReadonlySet<string> {
  const longestFirst = commands.toSorted((a, b) => b.length - a.length);
  const lines = [...code.matchAll(/[ (["](?:["`]shoal|`\$\{tool\}|'"\$0") ([a-z -]+)/g)];
  return new Set(
    lines.flatMap(([, line = ""]) => longestFirst.find((command) => isUnder(line, command)) ?? []),
  );
}

/** Returns the labels of generated stack files, and those that verbs pass as `KEY=VALUE` or by a flag. */
function findLabels(): ReadonlySet<string> {
  const random = createRandom(1, "coverage");
  const themes = new Set(allThemes);
  const files = teams.flatMap((team) =>
    Array.from({ length: 100 }, (_, release) => {
      const context = { random, team, themes, release };
      const first = drawStackFile(context);
      const edited = [1, 2, 3, 4].reduce((file) => editStackFile(file, context), first);
      return renderStackFile(team, edited, () => "file");
    }),
  );
  const keys = [
    ...(files.join("").match(/shoal\.[\w.-]+(?=:)/g) ?? []),
    ...(source.match(/shoal\.[\w.-]+(?==)/g) ?? []),
    ...allLabels.flatMap(({ key, flag }) => (flag && source.includes(`--${flag}`) ? key : [])),
  ];
  return new Set(keys.map((key) => findLabel(key)?.key ?? key));
}

function findProblems(
  existing: readonly string[],
  used: ReadonlySet<string>,
  listed: readonly string[],
): string[] {
  const isListed = (name: string) => listed.some((entry) => isUnder(name, entry));
  return [
    ...existing
      .filter((name) => !used.has(name) && !isListed(name))
      .map((name) => `${name} is never used: add a verb, or a reason to soak/unused.ts`),
    ...[...used].filter(isListed).map((name) => `${name} is used: remove it from soak/unused.ts`),
    ...[...listed, ...used]
      .filter((entry) => !existing.some((name) => isUnder(name, entry)))
      .map((entry) => `${entry} does not exist`),
  ];
}

test("the operator uses every command that is not listed with a reason", async () => {
  const commands = (await loadCommandTree()).flatMap(listCommands);
  expect(commands).toContain("swarm join-token create");
  const used = findCommands(source, commands);
  expect(findProblems(commands, used, Object.keys(unusedCommands))).toEqual([]);
});

test("the operator uses every label that is not listed with a reason", () => {
  const labels = allLabels.flatMap(({ key, isInternal }) => (isInternal ? [] : key));
  expect(findProblems(labels, findLabels(), Object.keys(unusedLabels))).toEqual([]);
});

test("the operator can draw every verb that is defined", () => {
  const defined = [...source.matchAll(/(?: name: |= disaster\()"([a-z-]+)",\s/g)].map(
    ([, name]) => name,
  );
  expect(verbs.map(({ name }) => name).sort()).toEqual(defined.sort());
});

test("a command counts only if a string begins with it", () => {
  const code = `run("shoal node ls"); run("docker node rm a"); fail('"shoal node ps" failed')`;
  expect([...findCommands(code, ["node ls", "node rm", "node ps"])]).toEqual(["node ls"]);
});

test("a missing entry, an entry that is used and an entry that does not exist are reported", () => {
  const existing = ["node ls", "node rm", "raft check", "top"];
  expect(findProblems(existing, new Set(["node ls", "top"]), ["raft", "top", "gone"])).toEqual([
    "node rm is never used: add a verb, or a reason to soak/unused.ts",
    "top is used: remove it from soak/unused.ts",
    "gone does not exist",
  ]);
});

/** Checks that the commands which messages advise exist, and so do their flags. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { listSubcommands } from "../src/cli/command.ts";
import { loadCommandTree } from "../src/cli/program.ts";
import { verbsByRole } from "../src/features/access/model/action-roles.ts";

const tree = await loadCommandTree();

function findCommand(verb: string) {
  let [specs, found] = [tree, tree.at(tree.length)];
  for (const word of verb.split(" ")) {
    found = specs.find(({ name }) => name === word);
    specs = found === undefined ? [] : listSubcommands(found);
  }
  return found;
}

test("each advised command exists, and has the advised flags", () => {
  const calls = readdirSync("src", { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts") && !file.endsWith(".test.ts"))
    .flatMap((file) => {
      const source = readFileSync(`src/${file}`, "utf8");
      if (!source.includes("lib/advice.ts")) return [];
      return [...source.matchAll(/[^.\w]command\(\s*"([a-z -]+)"([^)]*)/g)];
    });
  const problems = calls.flatMap(([call, verb = "", rest = ""]) => {
    const spec = findCommand(verb);
    const known = spec?.flags?.flatMap(({ name, short }) => [`--${name}`, `-${short}`]) ?? [];
    const flags = [...rest.matchAll(/"(--?[a-z][\w-]*)"/g)].map(([, flag = ""]) => flag);
    return spec !== undefined && flags.every((flag) => known.includes(flag)) ? [] : call;
  });
  expect(calls.length).toBeGreaterThan(100);
  expect(problems).toEqual([]);
});

test("each command that has a role exists", () => {
  const verbs = Object.values(verbsByRole).flat();
  expect(verbs.filter((verb) => findCommand(verb) === undefined)).toEqual([]);
});

/** Checks that the table of flags in docs/reference/daemon.md matches `shoald --help` and the configuration keys. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { flagHelp, readArguments } from "../src/daemon/config/settings.ts";

const rows = readFileSync("docs/reference/daemon.md", "utf8")
  .split("\n")
  .filter((line) => line.startsWith("| `--") && line.split("|").length === 6)
  .map((line) => {
    const [, names = "", key = "", defaultValue = ""] = line.replaceAll("`", "").split(/ *\| */);
    const [flag = "", short] = names.split(", ");
    return { flag, short, key, defaultValue };
  });

const flags = [...flagHelp().matchAll(/^ +(?:(-\w), )?(--\S+)(.*)$/gm)].map(
  ([, short, flag = "", help = ""]) => ({ flag, short, help }),
);

test("the table lists exactly the flags of shoald, with their short forms", () => {
  expect(flags.length).toBeGreaterThan(0);
  expect(rows.map(({ flag, short }) => [flag, short])).toEqual(
    flags.map(({ flag, short }) => [flag, short]),
  );
});

test("each flag has the documented configuration key", () => {
  // "1" is a valid boolean, number and string, so every flag accepts it.
  const keys = rows.map(({ flag }) => [flag, [...readArguments([`${flag}=1`]).values.keys()]]);
  expect(rows.map(({ flag, key }) => [flag, key === "" ? [] : [key]])).toEqual(keys);
});

test("each literal default in the help text is documented", () => {
  const defaults = flags.flatMap(({ flag, help }) => {
    const value = /\(default "?([^\s")]+)"?\)/.exec(help)?.[1];
    return value === undefined ? [] : [[flag, value]];
  });
  expect(defaults.length).toBeGreaterThan(0);
  expect(Object.fromEntries(rows.map((row) => [row.flag, row.defaultValue]))).toMatchObject(
    Object.fromEntries(defaults),
  );
});

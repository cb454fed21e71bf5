/** Bundles a small program as the daemon is bundled, and reads the stack traces in its log. */
import { execFile } from "node:child_process";
import { appendFile, mkdtemp, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { withSourceLines } from "./source-lines.ts";

const run = promisify(execFile);
const source = "src/io/faults/testing/failing-program.ts";
let folder: string;
let program: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "shoal-lines-"));
  program = join(folder, "program.cjs");
  const script = `import { bundle } from "./package/bundle.mjs";
    await bundle("${source}", process.argv[1], {
      isCompact: true, hasLineTables: true, parts: ["src/lib"], modules: (id) => id === "node:path",
    });`;
  await run(process.execPath, ["--input-type=module", "--eval", script, program]);
});
afterAll(() => rm(folder, { recursive: true }));

async function readLoggedStack(): Promise<string> {
  return JSON.parse((await run(process.execPath, [program])).stderr).error.stack;
}

async function findLine(file: string, text: string): Promise<string> {
  const lines = (await readFile(file, "utf8")).split("\n");
  return `${file}:${lines.findIndex((line) => line.includes(text)) + 1}`;
}

test("a logged error and its cause name their source lines in all files of the bundle", async () => {
  const stack = await readLoggedStack();
  expect(stack.match(/src\/[\w/-]+\.ts:\d+/g)).toEqual([
    await findLine("src/lib/errors.ts", "return new ShoalError("),
    await findLine(source, "log.error("),
    await findLine(source, "new Error("),
    await findLine(source, "log.error("),
  ]);
  expect(stack).not.toContain(folder);
});

test("text without a known position is unchanged", () => {
  const text = `${folder}/data at ${folder}/other.cjs:1:5 at /elsewhere/program.cjs:1:5 ${folder}/`;
  expect(withSourceLines(text, folder)).toBe(text);
});

test("a table that was installed after the process started is not used", async () => {
  await appendFile(`${program}.lines`, "\n");
  const text = Array.from({ length: 20 }, (_, line) => `at ${program}:${line}:99999`).join("\n");
  expect(withSourceLines(text, folder)).toBe(text);
});

test("an error is still logged if the table is damaged or missing", async () => {
  const table = `${program}.lines`;
  for (const damage of [() => truncate(table, 40), () => writeFile(table, ""), () => rm(table)]) {
    await damage();
    expect(await readLoggedStack()).toContain(`at createCause (${program}:`);
  }
});

/** Checks the rules for source files that the linter cannot express. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

/** A longer file usually has more than one job. Comments do not count. */
const linesMax = 600;
const roots = ["src", "sim", "soak", "cluster-tests", "bench", "conformance", "script/runner"];
const files = roots.flatMap((root) =>
  readdirSync(root, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts"))
    .map((file) => join(root, file)),
);
const linesByFile = new Map(files.map((file) => [file, readFileSync(file, "utf8").split("\n")]));

/** Returns the lines that match `pattern`, each with its file and line number. */
function findLines(pattern: RegExp): string[] {
  return [...linesByFile].flatMap(([file, lines]) =>
    lines.flatMap((line, index) =>
      pattern.test(line) ? [`${file}:${index + 1}: ${line.trim()}`] : [],
    ),
  );
}

test(`no file has more than ${linesMax} lines of code`, () => {
  expect(files.length).toBeGreaterThan(100);
  const isCode = (line: string) => !/^\s*(\/\/|\/?\*|$)/.test(line);
  const long = [...linesByFile].filter(([, lines]) => lines.filter(isCode).length > linesMax);
  expect(long.map(([file]) => file)).toEqual([]);
});

test("every source file starts with a comment that describes it", () => {
  const undescribed = files.filter(
    (file) => !/\.(test|sim)\.ts$/.test(file) && !linesByFile.get(file)?.[0]?.startsWith("/**"),
  );
  expect(undescribed).toEqual([]);
});

test("no code is deferred or hidden from the compiler and the linter", () => {
  const hidden =
    /TODO|FIXME|@ts-ignore|@ts-expect-error|biome-ignore|\bas any\b(?! \w)|catch \{\s*\}/;
  expect(findLines(hidden)).toEqual([]);
});

test("the daemon and the CLI run programs through execute(), which enforces a deadline", () => {
  // These stream data to a process, give it the terminal, keep it running, or cannot await it.
  const exempt =
    /\.test\.ts:|\/testing\/|^src\/(io\/programs|features\/volumes\/(node|backup)\/adapters|tools\/(docker-import|machine))\/|\/(file-helpers|readiness|core-connection|core-supervisor|splice|registry-auth|machine-package|ssh-agent|ssh-sharing|mounts\/adapters\/file-system)\.ts:/;
  const imports = findLines(/"node:child_process"/).filter((line) => line.startsWith("src/"));
  expect(imports.filter((line) => !exempt.test(line))).toEqual([]);
});

test("lines of data are read with onLines(), which splits only at line feeds", () => {
  // These read a terminal, or QEMU's replies in ASCII.
  const exempt =
    /\.test\.ts:|\/testing\/|^src\/cli\/(confirm|read-secret)\.ts:|^src\/tools\/machine\/qemu\//;
  const uses = findLines(/"node:readline|\.readLines\(/).filter((line) => line.startsWith("src/"));
  expect(uses.filter((line) => !exempt.test(line))).toEqual([]);
});

test("the daemon creates directories with makeDirectories(), which reports a full disk", () => {
  const calls = findLines(/\bmkdir\(.*recursive: true/).filter((line) => line.startsWith("src/"));
  expect(
    calls.filter((line) => !/\.test\.ts:|\/testing\/|^src\/tools\/machine\//.test(line)),
  ).toEqual([]);
});

test("fields are written out instead of being spread from an object literal", () => {
  expect(findLines(/\.\.\.\{\s*\w/)).toEqual([]);
});

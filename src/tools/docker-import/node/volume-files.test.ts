import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import {
  activateCopy,
  cancelCopy,
  holdsNoData,
  linkVolume,
  moveVolume,
  prepareCopy,
  stageCopy,
  type VolumePaths,
} from "./volume-files.ts";

let root = "";
let paths: VolumePaths;

function writeRows(directory: string, content: string): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "rows"), content);
}
const readRows = (directory: string) => readFileSync(join(directory, "rows"), "utf8");

beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), "shoal-import-"));
  paths = { docker: join(root, "docker/db/_data"), shoal: join(root, "shoal/db/_data") };
  writeRows(paths.docker, "current");
  mkdirSync(paths.shoal, { recursive: true });
  await linkVolume(paths);
});
afterEach(() => rmSync(root, { recursive: true }));

function expectHandedOver(): void {
  expect(lstatSync(paths.shoal).isDirectory()).toBe(true);
  expect(readRows(paths.shoal)).toBe("current");
  expect(readdirSync(dirname(paths.shoal))).toEqual(["_data"]);
}

const moveSteps = [
  () => renameSync(paths.docker, `${paths.shoal}.moved`),
  () => unlinkSync(paths.shoal),
  () => renameSync(`${paths.shoal}.moved`, paths.shoal),
];
test.each([0, 1, 2, 3])("a move that was killed after %i steps is completed", async (count) => {
  for (const step of moveSteps.slice(0, count)) step();
  expect(await moveVolume(paths)).toBe("done");
  expectHandedOver();
});

test("the moved data wins over an empty directory that Docker has created again", async () => {
  moveSteps[0]?.();
  mkdirSync(paths.docker);
  await moveVolume(paths);
  expectHandedOver();
});

test.each<[string, () => void]>([
  ["before it began", () => {}],
  ["while it copied", () => writeRows(`${paths.shoal}.copying-1`, "cur")],
  ["with a copy that is now stale", () => writeRows(`${paths.shoal}.copied`, "stale")],
  [
    "after it removed the link",
    () => {
      writeRows(`${paths.shoal}.copied`, "current");
      unlinkSync(paths.shoal);
    },
  ],
])("a copy that was killed %s is completed, and leaves the original", async (_, interrupt) => {
  interrupt();
  if ((await moveOrCancel()) === "linked") {
    await prepareCopy(paths);
    await activateCopy({ ...paths, staged: await stageCopy({ ...paths, idleMs: 60_000 }) });
  }
  expectHandedOver();
  expect(readRows(paths.docker)).toBe("current");
});

async function moveOrCancel(): Promise<"linked" | "moved"> {
  await cancelCopy(paths);
  return lstatSync(paths.shoal).isSymbolicLink() ? "linked" : "moved";
}

test("a cancelled copy cannot replace the data that was written since", async () => {
  const staged = await stageCopy({ ...paths, idleMs: 60_000 });
  await cancelCopy(paths);
  writeRows(paths.shoal, "newer");
  await expect(activateCopy({ ...paths, staged })).rejects.toThrow("ENOENT");
  expect(readRows(paths.shoal)).toBe("newer");
});

test.each([
  ["ends if cp makes no progress", "exec sleep 1000", "cp made no progress for 1 s"],
  [
    "continues beyond the idle limit while cp works",
    'end=$(($(date +%s) + 3)); while [ "$(date +%s)" -lt $end ]; do :; done; echo full >&2; exit 1',
    "full",
  ],
])("a copy %s", async (_, script, message) => {
  writeFileSync(join(root, "cp"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  vi.stubEnv("PATH", `${root}:${process.env["PATH"]}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(stageCopy({ ...paths, idleMs: 1_000 })).rejects.toThrow(message);
  expect(readRows(paths.shoal)).toBe("current");
});

test("data in Shoal's volume is neither replaced by a link nor reported as removable", async () => {
  expect(await holdsNoData(paths)).toBe(true);
  unlinkSync(paths.shoal);
  writeRows(paths.shoal, "other");
  await expect(linkVolume(paths)).rejects.toThrow("ENOTEMPTY");
  expect(await holdsNoData(paths)).toBe(false);
  expect(readRows(paths.shoal)).toBe("other");
});

test("a directory that the operator has linked elsewhere stays in place", async () => {
  renameSync(paths.docker, join(root, "disk"));
  symlinkSync("../../disk", paths.docker);
  expect(await moveVolume(paths)).toBe("external");
  expect(readRows(paths.shoal)).toBe("current");
});

test("no link is made to a directory that Docker does not have", async () => {
  const other = {
    docker: join(root, "docker/other/_data"),
    shoal: join(root, "shoal/other/_data"),
  };
  mkdirSync(other.shoal, { recursive: true });
  await expect(linkVolume(other)).rejects.toThrow("does not exist");
  expect(lstatSync(other.shoal).isDirectory()).toBe(true);
});

test("a link that was changed or removed stops the move, and Docker keeps its data", async () => {
  unlinkSync(paths.shoal);
  await expect(moveVolume(paths)).rejects.toThrow("restore the link");
  symlinkSync(root, paths.shoal);
  await expect(moveVolume(paths)).rejects.toThrow("restore the link");
  expect(readRows(paths.docker)).toBe("current");
});

/**
 * Runs the real restic against repositories in a temporary directory. SHOAL_TEST_RESTIC selects
 * another restic program.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test, vi } from "vitest";
import { findProgramPaths } from "../../daemon/program-paths.ts";
import type { VolumeFreeze } from "../../engine/volumes/freeze.ts";
import { parseBackupRepository } from "../../model/backup-repository.ts";
import { instant } from "../../model/testing/rows.ts";
import { anOwner } from "../../model/testing/snapshots.ts";
import type { BackupRequest } from "../../worker/backup/backup-store.ts";
import { runConfined } from "./confined-process.ts";
import { createResticStore } from "./restic-store.ts";

// Every restic command spends half a second of CPU time on deriving its key.
vi.setConfig({ testTimeout: 180_000 });

const program = process.env["SHOAL_TEST_RESTIC"] ?? "restic";
const root = mkdtempSync(join(tmpdir(), "shoal-restic-"));
afterAll(() => rmSync(root, { recursive: true }));
const { signal } = new AbortController();
const options = { workDirectory: join(root, "work"), corePath: findProgramPaths().core, program };
const store = createResticStore(options);
const password = "correct horse";

function shell(script: string, directory = root): string {
  const env = { ...process.env, RESTIC_REPOSITORY: `${root}/repo`, RESTIC_PASSWORD: password };
  return execFileSync("sh", ["-ec", script], { cwd: directory, env, encoding: "utf8" });
}

function aRepository(path = "repo", repositoryPassword = password) {
  const text = `RESTIC_REPOSITORY=${root}/${path}\nRESTIC_PASSWORD=${repositoryPassword}`;
  return parseBackupRepository("offsite", btoa(text));
}

function aRequest(volumeName: string, overrides: Partial<BackupRequest> = {}): BackupRequest {
  const directory = join(root, volumeName);
  mkdirSync(directory, { recursive: true });
  const freeze: VolumeFreeze = { signal, release: async () => ({ held: true }) };
  return {
    repository: aRepository(),
    volumeName,
    directory,
    owner: anOwner(),
    mode: "pause",
    retention: null,
    createsRepository: true,
    quiesce: async () => freeze,
    onProgress: () => {},
    ...overrides,
  };
}

function listAll(): string[] {
  const snapshots: { hostname: string; tags?: string[] }[] = JSON.parse(
    shell(`${program} snapshots --no-cache --json`),
  );
  return snapshots.map(({ hostname, tags }) => `${hostname} ${tags?.[0] ?? "untagged"}`);
}

test("a restore returns the state during the pause, and retention keeps other snapshots", async () => {
  const request = aRequest("db", {
    retention: { last: 1 },
    quiesce: async () => {
      shell("echo paused >file", request.directory);
      return { signal, release: async () => ({ held: true }) };
    },
  });
  shell(
    `echo running >file; ln file hard; ln -s /etc/passwd link; mkfifo fifo; mkdir empty
    chown 70:71 . file; chmod 700 .; chmod 4750 file`,
    request.directory,
  );
  await store.backup({ ...request, quiesce: null, mode: "live" }, signal);
  shell(`${program} backup --no-cache --quiet --host db db`);
  const { snapshot, warning } = await store.backup(request, signal);
  expect([warning, snapshot.mode]).toEqual([null, "pause"]);
  expect(listAll()).toEqual(["db untagged", "db shoal"]);

  const directory = join(root, "restored");
  mkdirSync(directory);
  await store.restore({ ...request, snapshot, directory }, signal);
  const describeTree = "find . -printf '%p %y %m %U:%G %n %l\\n' | sort";
  expect(shell(describeTree, directory)).toBe(shell(describeTree, request.directory));
  expect(readFileSync(join(directory, "hard"), "utf8")).toBe("paused\n");
});

test("retention removes neither earlier data nor what an earlier release may have taken of it", async () => {
  const request = aRequest("reused", { quiesce: null, mode: "live", retention: { last: 1 } });
  shell("mkdir -p old/data; echo rows >old/data/file; echo rows >reused/file");
  // These are the tags of the release that did not record a lineage.
  const tags = "shoal,shoal-swarm=cluster,shoal-mode=pause,shoal-size=5";
  for (const day of ["01", "03"]) {
    const flags = `--quiet --host reused --tag ${tags} --time "2020-01-${day} 12:00:00"`;
    shell(`cd old; ${program} backup --no-cache ${flags} data`);
  }
  const upgraded = anOwner({ untaggedSince: instant(Date.parse("2020-01-02T12:00Z")) });
  await store.backup({ ...request, owner: upgraded }, signal);
  shell("rm reused/file");
  await store.backup({ ...request, owner: anOwner({ lineage: "empty" }) }, signal);
  const snapshots = await store.snapshots(request.repository, "reused", signal);
  expect(snapshots.map(({ origin, sizeBytes }) => [origin?.lineage, sizeBytes])).toEqual([
    [null, 5],
    ["first", 5],
    ["empty", 0],
  ]);
  expect(snapshots[0]?.time).toBeLessThan(upgraded.untaggedSince ?? 0);
});

test("a pause that does not hold leaves no snapshot", async () => {
  const release = async () => ({ held: false, reason: "container web was started" });
  const request = aRequest("torn", { quiesce: async () => ({ signal, release }) });
  await expect(store.backup(request, signal)).rejects.toThrow("container web was started");
  expect(listAll().filter((line) => line.startsWith("torn"))).toEqual([]);
});

test.for<[string, Partial<BackupRequest>]>([
  ["wrong password", { repository: aRepository("repo", "tr0ub4dor") }],
  ["earlier backups does not exist", { repository: aRepository("gone"), createsRepository: false }],
  ["the directory contains other files", { repository: aRepository("db") }],
])("a backup fails with a reason: %s", async ([reason, overrides]) => {
  await expect(store.backup(aRequest("db", overrides), signal)).rejects.toThrow(reason);
});

test("a program cannot follow a symlink out of the volume", async () => {
  shell("mkdir outside linked; echo private >outside/file; ln -s $PWD/outside linked/directory");
  const mount = { directory: join(root, "linked"), access: "ro" } as const;
  const result = await runConfined({ argv: ["cat", "data/directory/file"], mount, signal });
  expect(result.errorOutput).toContain("Too many levels of symbolic links");
});

describe.runIf(process.env["SHOAL_LONG_TESTS"] === "1")("with --long", () => {
  test("a write through mmap between the two passes is backed up", async () => {
    // The page stays dirty, so the last write does not change the file's times.
    const script = `import mmap, select
file = open("file", "r+b"); page = mmap.mmap(file.fileno(), 0)
while not select.select([0], [], [], 0.01)[0]: page[0:3] = b"old"
page[0:3] = b"new"`;
    const request = aRequest("mapped");
    writeFileSync(join(request.directory, "file"), "old");
    const writer = spawn("python3", ["-c", script], { cwd: request.directory });
    const quiesce = async (): Promise<VolumeFreeze> => {
      writer.stdin.end();
      await once(writer, "exit");
      return { signal, release: async () => ({ held: true }) };
    };
    const { snapshot } = await store.backup({ ...request, quiesce }, signal);
    expect(shell(`${program} dump --no-cache ${snapshot.id} /data/file`)).toBe("new");
  });

  test("a backup that lacks a file fails and leaves no snapshot", async () => {
    const limited = join(root, "limited-restic");
    const command = `setpriv --bounding-set=-dac_override,-dac_read_search ${program} "$@"`;
    writeFileSync(limited, `#!/bin/sh\nexec ${command}\n`, { mode: 0o755 });
    const request = aRequest("partial");
    writeFileSync(join(request.directory, "unreadable"), "text", { mode: 0 });
    const backup = createResticStore({ ...options, program: limited }).backup(request, signal);
    await expect(backup).rejects.toThrow(/lacks files.*unreadable/);
    expect(listAll().filter((line) => line.startsWith("partial"))).toEqual([]);
  });
});

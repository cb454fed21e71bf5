/** Backs up and restores with the real restic. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { VolumeFreeze } from "../../../../engine/volumes/freeze.ts";
import { systemClock } from "../../../../io/host/system-clock.ts";
import { findProgramPaths } from "../../../../io/programs/program-paths.ts";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { instant } from "../../../../model/testing/rows.ts";
import { relateSnapshots } from "../../model/backup-history.ts";
import { formatOwner } from "../../model/backup-tags.ts";
import { anOwner } from "../../model/testing/snapshots.ts";
import { runConfined } from "./confined-process.ts";
import { resticProgram } from "./testing/repository.ts";
import { aRepository, type StoreFixture, setUpStore, signal } from "./testing/store-fixture.ts";
import { VanishedFiles } from "./vanished-files.ts";

const live = { quiesce: null, mode: "live" } as const;
const held: VolumeFreeze = { signal, release: async () => ({ held: true }) };

/** Restores the newest snapshot to the directory `restored`. */
async function restoreNewest({ root, store, request }: StoreFixture): Promise<void> {
  const snapshot = (await store.snapshots(request.repository, "db")).at(-1);
  if (snapshot === undefined) throw new Error("the repository has no snapshot");
  mkdirSync(join(root, "restored"), { recursive: true });
  await store.restore({ ...request, snapshot, directory: join(root, "restored") }, signal);
}

test.runIf(hasRootAndCore)(
  "a restore returns the state during the pause, and retention keeps other snapshots",
  async () => {
    const fixture = setUpStore();
    const { store, request, shell, listTags } = fixture;
    shell(
      `echo running >file; ln file hard; ln -s /etc/passwd link; mkfifo fifo; mkdir empty
    chown 70:71 . file; chmod 700 .; chmod 4750 file`,
      "db",
    );
    await store.backup({ ...request, ...live }, signal);
    shell("restic backup --quiet --host db db");
    const quiesce = async () => {
      shell("echo paused >db/file");
      return held;
    };
    const result = await store.backup({ ...request, retention: { last: 1 }, quiesce }, signal);
    expect([result.warning, result.snapshot.mode]).toEqual([null, "pause"]);
    expect(listTags()).toEqual(["untagged", "shoal"]);

    await restoreNewest(fixture);
    const describeTree = "find . -printf '%p %y %m %U:%G %n %l\\n' | sort; cat hard";
    expect(shell(describeTree, "restored")).toBe(shell(describeTree, "db"));
    expect(shell("cat restored/hard")).toBe("paused\n");
  },
);

test.runIf(hasRootAndCore)("retention leaves the snapshots that are to be kept", async () => {
  const { store, request, shell } = setUpStore();
  shell("echo rows >file", "db");
  const backUp = async (keptIds: readonly string[]) =>
    (await store.backup({ ...request, ...live, retention: { last: 1 }, keptIds }, signal)).snapshot
      .id;
  const first = await backUp([]);
  const second = await backUp([first]);
  const snapshots = await store.snapshots(request.repository, "db");
  expect(snapshots.map(({ id }) => id)).toEqual([first, second]);
});

test.runIf(hasRootAndCore)(
  "snapshots without a lineage are listed, restored and retained, and earlier data stays",
  async () => {
    const fixture = setUpStore();
    const { store, request, shell } = fixture;
    // These are the tags of the release that did not record a lineage.
    const flags = "--quiet --host db --tag shoal,shoal-swarm=cluster,shoal-mode=pause,shoal-size=3";
    for (const day of ["01", "03"]) {
      shell(
        `mkdir -p data; echo ${day} >data/file; restic backup ${flags} --time "2020-01-${day} 12:00:00" data`,
      );
    }
    await restoreNewest(fixture);
    expect(shell("cat restored/file; echo rows >db/file")).toBe("03\n");

    const backUp = { ...request, ...live, retention: { last: 1 } };
    const untaggedSince = instant(Date.parse("2020-01-02T12:00Z"));
    await store.backup({ ...backUp, owner: anOwner({ untaggedSince }) }, signal);
    shell("rm db/file");
    const owner = anOwner({ lineage: "empty" });
    await store.backup({ ...backUp, owner }, signal);
    const snapshots = relateSnapshots(
      await store.snapshots(request.repository, "db"),
      owner,
      owner,
    );
    expect(
      snapshots.map(({ relation, lineage, sizeBytes }) => [relation, lineage, sizeBytes]),
    ).toEqual([
      ["earlier", null, 3],
      ["earlier", "first", 5],
      ["current", "empty", 0],
    ]);
    expect(snapshots[0]?.time).toBeLessThan(untaggedSince);
  },
);

test.runIf(hasRootAndCore)(
  "a node and a leader of an earlier release remove no snapshot of other data",
  async () => {
    const { store, request, shell } = setUpStore();
    const backUp = { ...request, ...live, retention: { last: 1 } };
    await store.backup(backUp, signal);
    const tags = `shoal,shoal-swarm=${formatOwner(anOwner({ lineage: "second" }))}`;
    const earlierNode = `restic backup --quiet --host db --tag ${tags} db
    restic forget --host=db --tag=${tags} --group-by=host --keep-last=1`;
    shell(`touch db/file\n${earlierNode}\n${earlierNode}`);
    const { warning } = await store.backup({ ...backUp, owner: "cluster" }, signal);
    expect(warning).toBe("old snapshots are kept until the managers are upgraded");
    const snapshots = await store.snapshots(request.repository, "db");
    expect(snapshots.map(({ origin }) => origin?.lineage)).toEqual(["first", "second", null]);
  },
);

test.runIf(hasRootAndCore)("the documented command removes one lineage of one swarm", async () => {
  const { store, request, shell } = setUpStore();
  for (const owner of [anOwner(), anOwner({ lineage: "second" }), anOwner({ recoveryId: "r" })]) {
    await store.backup({ ...request, ...live, owner }, signal);
  }
  const manual = readFileSync("docs/reference/snapshots.md", "utf8");
  const command = /^restic snapshots .*\n.*\n.*xargs restic forget$/m.exec(manual)?.[0] ?? "false";
  const values = {
    shop_db: "db",
    LINEAGE: "first",
    SWARM: "cluster.0",
    "xargs restic": `xargs ${resticProgram} --no-cache`,
  };
  shell(
    Object.entries(values).reduce((text, [name, value]) => text.replaceAll(name, value), command),
  );
  const snapshots = await store.snapshots(request.repository, "db");
  expect(snapshots.map(({ origin }) => [origin?.lineage, origin?.recoveryId])).toEqual([
    ["second", null],
    ["first", "r"],
  ]);
});

test.runIf(hasRootAndCore)("a pause that does not hold leaves no snapshot", async () => {
  const { store, request, listTags } = setUpStore();
  const release = async () => ({ held: false, reason: "container web was started" });
  const backup = store.backup({ ...request, quiesce: async () => ({ signal, release }) }, signal);
  await expect(backup).rejects.toThrow("container web was started");
  expect(listTags()).toEqual([]);
});

test.runIf(hasRootAndCore)(
  "a backup fails with a reason, and succeeds after the advised restic init",
  async () => {
    const { root, store, request, shell } = setUpStore();
    const backUp = (path: string, createsRepository: boolean, ...lines: string[]) => {
      const repository = aRepository(join(root, path), ...lines);
      return store.backup({ ...request, ...live, repository, createsRepository }, signal);
    };
    shell("touch db/file");
    await expect(backUp("repo", true, "RESTIC_PASSWORD=tr0ub4dor")).rejects.toThrow(
      "wrong password",
    );
    await expect(backUp("db", true)).rejects.toThrow("the directory contains other files");
    await expect(backUp("gone", false)).rejects.toThrow('"restic -r REPOSITORY init"');
    shell("restic -r gone init");
    expect((await backUp("gone", false)).warning).toBeNull();
  },
);

test.runIf(hasRootAndCore)("a program cannot follow a symlink out of the volume", async () => {
  const { root, shell } = setUpStore();
  shell("mkdir outside; echo private >outside/file; ln -s $PWD/outside db/directory");
  const mount = {
    directory: join(root, "db"),
    access: "ro",
    corePath: findProgramPaths().core,
  } as const;
  const result = await runConfined({ argv: ["cat", "data/directory/file"], mount, signal });
  expect(result.errorOutput).toContain("Too many levels of symbolic links");
  const write = await runConfined({ argv: ["touch", "data/new"], mount, signal });
  expect(write.errorOutput).toContain("Read-only file system");
});

test.runIf(hasRootAndCore)(
  "a symbolic link that is not UTF-8 is restored exactly, or else the backup warns",
  async () => {
    const fixture = setUpStore();
    const { store, request, shell } = fixture;
    shell("ln -s $'caf\\xe9' db/link");
    const { warning } = await store.backup({ ...request, ...live }, signal);
    await restoreNewest(fixture);
    const isExact = shell("readlink restored/link | od -c") === shell("readlink db/link | od -c");
    expect(warning).toEqual(isExact ? null : expect.stringContaining("links such as ./link"));
  },
);

test.runIf(hasRootAndCore)("a live backup succeeds while files are being deleted", async () => {
  const { root, store, request, shell } = setUpStore();
  // restic lists the directory, and reaches the last files only after it has read the others.
  shell("for i in $(seq 2000); do echo $i >a$i; done", "db");
  const script = "while :; do echo x >z$((++i)); rm -f z$((i - 2)); done";
  const writer = spawn("bash", ["-c", script], { cwd: join(root, "db") });
  const backup = store.backup({ ...request, ...live }, signal).finally(() => writer.kill());
  await Promise.allSettled([backup, once(writer, "exit")]);
  expect((await backup).snapshot.sizeBytes).toBeGreaterThan(8_000);
});

test.runIf(hasRootAndCore).for<[string, object, boolean]>([
  ["gone", {}, true],
  ["file", { Err: 2 }, true],
  ["file", { message: "lstat data/file: no such file or directory" }, true],
  ["file", {}, false],
  ["file", { Err: 13 }, false],
  ["caf\ufffd", {}, false],
])("whether an error for %s with %j shows that it was deleted", async ([name, error, expected]) => {
  const { root, shell } = setUpStore();
  shell("touch db/file");
  const vanished = new VanishedFiles();
  vanished.note(
    JSON.stringify({ during: "archival", item: `/run/shoal-backup/data/${name}`, error }),
  );
  expect(await vanished.explainAllErrors(join(root, "db"))).toBe(expected);
});

test.runIf(hasRootAndCore).for([live, {}])(
  "a backup with %j that lacks a file fails and leaves no snapshot",
  async (mode) => {
    const { root, request, createStore, listTags } = setUpStore();
    const program = join(root, "limited-restic");
    const command = `setpriv --bounding-set=-dac_override,-dac_read_search ${resticProgram} "$@"`;
    writeFileSync(program, `#!/bin/sh\nexec ${command}\n`, { mode: 0o755 });
    writeFileSync(join(root, "db/unreadable"), "text", { mode: 0 });
    const backup = createStore({ program }).backup({ ...request, ...mode }, signal);
    await expect(backup).rejects.toThrow(/lacks files.*unreadable/);
    expect(listTags()).toEqual([]);
  },
);

test.runIf(hasRootAndCore && existsSync("/usr/bin/python3"))(
  "a write through mmap between the two passes is backed up",
  async () => {
    const { root, store, request, shell } = setUpStore();
    // The page stays dirty, so the last write does not change the file's times.
    const script = `import mmap, select
file = open("file", "r+b"); page = mmap.mmap(file.fileno(), 0)
print(flush=True)
while not select.select([0], [], [], 0.01)[0]: page[0:3] = b"old"
page[0:3] = b"new"`;
    shell("printf old >db/file");
    const writer = spawn("/usr/bin/python3", ["-c", script], { cwd: join(root, "db") });
    await once(writer.stdout, "data");
    const quiesce = async () => {
      writer.stdin.end();
      await once(writer, "exit");
      return held;
    };
    const { snapshot } = await store.backup({ ...request, quiesce }, signal);
    expect(shell(`restic dump ${snapshot.id} /data/file`)).toBe("new");
  },
);

const hasXfs = /\bxfs\b/.test(readFileSync("/proc/filesystems", "utf8"));

test.runIf(hasRootAndCore && hasXfs)(
  "with reflinks, the pause ends before the upload, which has its state",
  async () => {
    const { root, request, createStore, shell, listTags } = setUpStore();
    shell("truncate -s 300M image; mkfs.xfs -q image; mkdir xfs; mount -o loop image xfs");
    onTestFinished(() => void shell("umount xfs"));
    shell("mkdir xfs/db; printf paused >xfs/db/file");
    const release = async () => {
      expect(listTags()).toEqual([]);
      shell("printf resumed >xfs/db/file");
      return { held: true } as const;
    };
    const { snapshot } = await createStore({ workDirectory: join(root, "xfs/work") }).backup(
      { ...request, directory: join(root, "xfs/db"), quiesce: async () => ({ signal, release }) },
      signal,
    );
    expect(shell(`restic dump ${snapshot.id} /data/file; ls xfs/work/clones`)).toBe("paused");
  },
);

test.runIf(hasRootAndCore)(
  "a node with a wrong clock dates a snapshot by the other nodes, and removes none",
  async () => {
    const { store, request, createStore, listTags } = setUpStore();
    await store.backup({ ...request, ...live }, signal);
    const offsetMs = -7_200_000;
    const clock = { ...systemClock, findDoubt: () => ({ kind: "offset", offsetMs }) as const };
    const backup = { ...request, ...live, retention: { last: 1 } };
    const { snapshot } = await createStore({ clock }).backup(backup, signal);
    expect(Math.abs(snapshot.time - (Date.now() - offsetMs))).toBeLessThan(60_000);
    expect(listTags()).toEqual(["shoal", "shoal"]);
  },
);

test.runIf(hasRootAndCore)(
  "snapshots are listed in the order in which they were taken, whatever their times",
  async () => {
    const { store, request, createStore } = setUpStore();
    const doubt = { kind: "offset", offsetMs: -300_000 } as const;
    const ahead = createStore({ clock: { ...systemClock, findDoubt: () => doubt } });
    const first = (await ahead.backup({ ...request, ...live }, signal)).snapshot;
    const second = (await store.backup({ ...request, ...live }, signal)).snapshot;
    expect(first.time).toBeGreaterThan(second.time);
    const listed = await store.snapshots(request.repository, request.volumeName);
    expect(listed.map(({ id }) => id)).toEqual([first.id, second.id]);
  },
);

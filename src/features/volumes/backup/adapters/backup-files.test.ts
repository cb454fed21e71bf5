/** Runs the real core. The test of clones mounts an XFS image, so it needs a kernel with XFS. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { findProgramPaths } from "../../../../io/programs/program-paths.ts";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { BackupFiles } from "./backup-files.ts";

const root = mkdtempSync(join(tmpdir(), "shoal-backup-files-"));
afterAll(() => rmSync(root, { recursive: true }));
const files = new BackupFiles(findProgramPaths().core, { stallMs: 60_000, onActivity: () => {} });
const { signal } = new AbortController();
const hasXfs = /\bxfs\b/.test(readFileSync("/proc/filesystems", "utf8"));

function shell(script: string, directory = "."): string {
  return execFileSync("bash", ["-ec", script], { cwd: join(root, directory), encoding: "latin1" });
}

test.runIf(hasRootAndCore)(
  "marking changes the ctime of recent files and nothing else, and follows no link",
  async () => {
    shell(`mkdir -p marked/sub outside; echo a >marked/sub/file; echo b >outside/file
    chmod 6750 marked/sub/file; ln -s ../outside marked/link; ln -s ../outside/file marked/other`);
    const describe = (format: string) =>
      shell(`find marked/sub/file outside/file -printf '${format}\\n'`).split("\n");
    const [metadata, before] = [describe("%m %A@ %T@"), describe("%C@")];
    const directory = join(root, "marked");
    const now = Math.floor(Date.now() / 1_000);
    expect(await files.markChanged(directory, now + 60, signal)).toBe(true);
    expect(describe("%C@")).toEqual(before);
    expect(await files.markChanged(directory, now - 60, signal)).toBe(true);
    expect(describe("%C@").slice(0, 2)).toEqual([
      expect.not.stringMatching(before[0] ?? ""),
      before[1],
    ]);
    expect(describe("%m %A@ %T@")).toEqual(metadata);
  },
);

test.runIf(hasRootAndCore)("marking fails for a file whose ctime cannot be changed", async () => {
  shell(
    "mkdir frozen; mount -t tmpfs tmpfs frozen; echo a >frozen/file; mount -o remount,ro frozen",
  );
  onTestFinished(() => void shell("umount frozen"));
  expect(await files.markChanged(join(root, "frozen"), 0, signal)).toBe(false);
});

test.runIf(hasRootAndCore)("a file system without reflinks is not copied instead", async () => {
  shell("mkdir plain; mount -t tmpfs tmpfs plain; mkdir plain/a; echo a >plain/a/file");
  onTestFinished(() => void shell("umount plain"));
  expect(await files.clone(join(root, "plain/a"), join(root, "plain/b"), signal)).toBe(false);
});

test.runIf(hasRootAndCore && hasXfs)(
  "a clone has the content and the metadata of every kind of file",
  async () => {
    shell("truncate -s 300M image; mkfs.xfs -q image; mkdir xfs; mount -o loop image xfs");
    onTestFinished(() => void shell("umount xfs"));
    shell(
      `mkdir -p a/sub/empty; cd a; echo text >sub/file; ln sub/file hard; touch $'caf\\xe9' none
    ln -s /etc/passwd link; mkfifo fifo; mknod null c 1 3; truncate -s 1G sparse
    chown -h 70:71 . sub/file link; chmod 4750 sub/file; chmod 1770 .; chmod 500 sub
    setfattr -n user.a -v 1 sub/file sub; setfattr -h -n trusted.b -v 2 link
    setfattr -n security.capability -v 0x0100000200200000000000000000000000000000 sub/file
    touch -h -d '1960-01-01 00:00:00.5' link sub .`,
      "xfs",
    );
    expect(await files.clone(join(root, "xfs/a"), join(root, "xfs/b"), signal)).toBe(true);
    const describe = `find . -printf '%p %y %m %U:%G %n %l %T@\\n' | sort; stat -c '%s %b %t:%T' sparse null
    cat hard; getfattr -h -d -m - -e hex sub sub/file link`;
    expect(shell(describe, "xfs/b")).toBe(shell(describe, "xfs/a"));
  },
);

test.runIf(hasRootAndCore)(
  "an inspection counts neither holes nor hard links, and finds a target that is not UTF-8",
  async () => {
    shell(`mkdir -p links/sub; cd links; ln -s café valid; ln -s a $'\\xe9'
    head -c 8192 /dev/urandom >file; ln file hard; truncate -s 1G sparse`);
    const inspect = () => files.inspect(join(root, "links"), signal);
    expect(await inspect()).toEqual({ diskBytes: 8192, nonUtf8Link: null });
    shell("ln -s $'caf\\xe9' links/sub/odd");
    expect((await inspect()).nonUtf8Link).toBe("./sub/odd");
  },
);

/** Managed volumes on real nodes: placement, moves, adoption, standby copies and lost data. */
import { existsSync } from "node:fs";
import { readdir, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { checkout, must, until } from "../lib/command.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vol", 1, 2);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = "", first = "", second = ""] = swarm.machines;
const follow = "shoal.volume=follow";
const options = { timeout: 120_000 };

afterEach(async () => {
  for (const machine of [first, second]) {
    await services.docker("node", "update", "--availability", "active", machine);
  }
});

/** Starts a service on `first`, and then allows it on both workers. */
async function startOnFirst(name: string, flags: readonly string[], ...command: string[]) {
  const constraint = `node.hostname==${first}`;
  const placement = ["--constraint", constraint, "--constraint", "node.role==worker"];
  await services.create(name, [...placement, "--restart-delay", "100ms", ...flags], ...command);
  await services.placedOn(name, [first]);
  await services.update(name, "--constraint-rm", constraint);
}

const createTree = `
  mkdir -p dir/empty && echo one > dir/file && ln dir/file link && ln -s /etc/passwd symlink
  echo odd > "$(printf '#new\\nline \\377')" && mkfifo fifo && mknod null c 1 3
  truncate -s 64M sparse && echo end >> sparse && chown -h 1234:4321 . dir/file symlink
  chmod 4750 dir/file && chmod 700 . && touch -d '2001-02-03 04:05:06.789' dir/file
  setfattr -n user.tag -v x link && setfattr -n trusted.tag -v y dir`;

/** Describes a tree with GNU tar, which does not share code with rsync. */
function fingerprint(directory: string): Promise<string> {
  const tar = `tar --sort=name --numeric-owner --xattrs --xattrs-include='*' --exclude=./counter --pax-option=delete=atime,delete=ctime,exthdr.name=x -c .`;
  return must("bash", ["-o", "pipefail", "-c", `cd ${directory} && ${tar} | sha256sum`]);
}

test("a drain moves the volume with all metadata and writes through mmap", options, async () => {
  const writer = join(swarm.storage, "mmap-writer");
  await must("cc", ["-static", "-o", writer, join(checkout, "cluster-tests/lib/mmap-writer.c")]);
  const bind = ["--mount", `type=bind,source=${writer},target=/writer`, "--stop-signal", "TERM"];
  await startOnFirst("db", [...managedMount("db", follow), ...bind], "/writer", "/data/counter");
  await services.create("reader", managedMount("db"));
  await services.placedOn("reader", [first]);
  await must("bash", ["-ec", `cd ${volumes.dataDirectory(first, "db")}${createTree}`]);
  const expected = await fingerprint(volumes.dataDirectory(first, "db"));

  expect(await volumes.shoal("node", "drain", "--wait", first)).toMatch(/is drained$/);
  await Promise.all(["db", "reader"].map((name) => services.placedOn(name, [second])));

  const moved = volumes.dataDirectory(second, "db");
  expect(await fingerprint(moved)).toBe(expected);
  expect(Number.parseInt(await must("du", ["-k", join(moved, "sparse")]), 10)).toBeLessThan(1024);
  const [task] = await services.settled("db", 1);
  const found = await services.printed(task?.ID ?? "", /^found [1-9]\d*$/);
  const left = [...(await services.printed("db", /left/)).matchAll(/left (\d+)/g)];
  expect(found).toBe(`found ${Math.max(...left.map(([, count]) => Number(count)))}`);
  expect(await volumes.shoal("volume", "ls")).toMatch(/db +follow +vol-w2 +ready .* db,reader/);
  await until("the old copy to be set aside", async () =>
    existsSync(volumes.dataDirectory(first, "db")) ? null : true,
  );
  expect(await readdir(join(volumes.directory(first), ".copies"))).toHaveLength(1);
  expect(await swarm.docker(first, "info")).not.toContain(".copies");
  await services.remove("db", "reader");
});

test("a pinned volume holds up a drain until it is moved", options, async () => {
  await startOnFirst("pin", managedMount("pin", "shoal.volume=pinned"));
  const [before] = await services.settled("pin", 1);
  await writeFile(join(volumes.dataDirectory(first, "pin"), "file"), "data");
  const drain = await volumes.run("node", "drain", "--wait", "--timeout", "1s", first);
  expect([drain.code, drain.out]).toEqual([1, expect.stringContaining("volume pin is pinned to")]);
  expect((await services.settled("pin", 1))[0]?.ID).toBe(before?.ID);

  await swarm.docker(second, "run", "--rm", "-v", "pin:/data", "busybox", "touch", "/data/other");
  const refused = await volumes.run("volume", "move", "pin", second);
  expect([refused.code, refused.err]).toEqual([1, expect.stringContaining("another volume named")]);
  expect(await readdir(volumes.dataDirectory(second, "pin"))).toEqual(["other"]);
  await swarm.docker(second, "volume", "rm", "pin");
  expect(await volumes.shoal("volume", "move", "pin", second)).toMatch(/pin is on vol-w2$/);
  await services.placedOn("pin", [second]);
  expect(await readFile(join(volumes.dataDirectory(second, "pin"), "file"), "utf8")).toBe("data");

  // Removing the service and the volume starts over.
  await services.remove("pin");
  await services.containersGone("pin");
  expect(await swarm.docker(second, "volume", "prune", "-af")).not.toContain("pin");
  await expect(swarm.docker(second, "volume", "rm", "pin")).rejects.toThrow("rm --force pin");
  await swarm.docker(second, "volume", "rm", "--force", "pin");
  await until("the volume to be forgotten", async () =>
    /^pin$/m.test(await volumes.shoal("volume", "ls", "-q")) ? null : true,
  );
});

test("existing data is adopted, and several copies need a choice", options, async () => {
  for (const machine of [first, second]) {
    const write = `echo ${machine} > /data/origin`;
    await swarm.docker(machine, "run", "--rm", "-v", "old:/data", "busybox", "sh", "-c", write);
  }
  await services.create("old", managedMount("old", follow), "sh", "-c", "cat /data/*; sleep 1d");
  await volumes.explained("old", /has data on 2 nodes \(vol-w1, vol-w2\)/);
  await volumes.shoal("volume", "adopt", "old", second);
  await services.printed("old", /^vol-w2$/);
  expect(await readdir(volumes.dataDirectory(first, "old"))).toEqual(["origin"]);

  // After a reset, the task does not start on the copy that was not chosen.
  const adopted = join(volumes.directory(second), "old");
  await rename(adopted, `${adopted}.away`);
  await services.update("old", "--force");
  await volumes.explained("old", /volume old is missing/);
  await services.update("old", "--constraint-add", `node.hostname==${first}`);
  await volumes.shoal("volume", "forget", "old");
  await services.placedOn("old", [first]);
  expect(await readdir(volumes.dataDirectory(first, "old"))).toEqual([]);
  expect(await swarm.docker(first, "volume", "ls", "-q")).toContain("old-replaced-");

  await swarm.docker(manager, "volume", "create", "--label", "shoal.volume=pinned", "made");
  await volumes.until("made", ({ Node, State }) => Node === manager && State === "ready");
  await services.create("made", ["--replicas", "2", ...managedMount("made")]);
  await services.placedOn("made", [manager, manager]);
  await services.remove("old", "made");
});

test("a task does not start on a directory that has vanished", options, async () => {
  await startOnFirst("gone", managedMount("gone", follow));
  const directory = join(volumes.directory(first), "gone");
  await rename(directory, `${directory}.away`);
  await services.update("gone", "--force");
  await volumes.explained("gone", /volume gone is missing on vol-w1: .* does not exist/);
  expect(existsSync(directory)).toBe(false);
  await rename(`${directory}.away`, directory);
  await services.placedOn("gone", [first]);
  await services.remove("gone");
});

test("a standby copy is promoted after the loss of its node", options, async () => {
  const mount = managedMount("log", "shoal.volume=pinned", "shoal.volume.standby=5s");
  const script = 'echo "found $(cat /data/file)"; echo row > /data/file; sleep 1d';
  await startOnFirst("log", mount, "sh", "-c", script);
  const writtenAt = Date.now();
  await volumes.until("log", ({ Standby }) => Date.parse(Standby?.TakenAt ?? "") > writtenAt);
  expect((await volumes.run("volume", "promote", "log")).err).toContain("is available on vol-w1");

  await swarm.machine("kill", first);
  await volumes.explained("log", /volume log is on vol-w1, which is down/);
  expect(await volumes.shoal("volume", "promote", "log")).toMatch(/on vol-w2 is \d+ seconds old/);
  await services.placedOn("log", [second]);
  await services.printed("log", /found row/);

  await swarm.machine("start", first);
  await until("the old copy to be renamed", async () => {
    const names = await swarm.docker(first, "volume", "ls", "-q", "--filter", "name=log");
    return /^log-replaced-\w+$/.test(names) ? true : null;
  });
});

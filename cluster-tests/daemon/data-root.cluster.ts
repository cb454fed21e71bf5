/**
 * Verifies that Shoal removes and unmounts only what it created, and that its data root can be
 * moved. The tests put an operator's files and mounts in and around a node's data root, then use
 * and restart the node.
 */
import { existsSync } from "node:fs";
import { mkdir, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const isolated = ["--network", "none"];
const inRoot = (path: string) => join(node.dataRoot, path);
const id = "ab".repeat(32);

beforeAll(async () => {
  node = await LoneNode.create("root");
  await node.inside("mount", "--make-rshared", "/");
  await node.start();
  await node.loadBusybox();
});
afterAll(async () => {
  await node?.destroy();
});

async function put(path: string, text = "precious"): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, text);
}
async function shell(options: readonly string[], script: string): Promise<string> {
  return await node.docker("run", "--rm", ...isolated, ...options, "busybox", "sh", "-c", script);
}
async function warnings(): Promise<string> {
  return await node.docker("info", "--format", "{{json .Warnings}}");
}
async function isMounted(path: string): Promise<boolean> {
  return (await node.inside("cat", "/proc/self/mountinfo")).includes(` ${path} `);
}

describe("after the daemon starts", () => {
  /** Each foreign file, and the entry that `docker info` reports for it. */
  const foreign = [
    ["volumes/metadata.db", "volumes/metadata.db"],
    ["volumes/.snapshots/1", "volumes/.snapshots"],
    ["volumes/loose/rows", "volumes/loose"],
    [`containers/${id}/config.v2.json`, `containers/${id}`],
    ["containers/notes.txt", "containers/notes.txt"],
    ["images/tmp/mine/file", "images/tmp/mine"],
    ["images/records/notes.json", "images/records/notes.json"],
    ["images/repositories/README", "images/repositories/README"],
    ["images/blobs/sha256/list", "images/blobs/sha256/list"],
    ["layers/sha256/lost+found/1", "layers/sha256/lost+found"],
    ["swarm/raft-backup/segment-1", "swarm/raft-backup"],
  ];

  beforeAll(async () => {
    await shell(["-v", "own:/d"], "echo kept >/d/rows");
    await node.stop();
    await rm(inRoot("volumes/own/volume.json"));
    for (const [path = ""] of foreign) await put(inRoot(path));
    await put(inRoot("volumes/shop_db/_data/rows"));
    await put(join(node.execRoot, "secrets/token"));
    await put(join(node.folder, "outside/rows"));
    await mkdir(inRoot("volumes/bound/_data"), { recursive: true });
    const device = join(node.folder, "outside");
    const options = { MountType: "none", MountOpts: "bind", MountDevice: device };
    await put(inRoot("volumes/bound/opts.json"), JSON.stringify(options));
    await put(inRoot("volumes/half/_data/rows"));
    await put(inRoot("volumes/half/volume.removing"));
    await node.start();
    await node.init();
    await node.docker("swarm", "leave", "--force");
  });

  test.each(foreign)("%s is kept and reported", async (path, named) => {
    expect(await readFile(inRoot(path), "utf8")).toBe("precious");
    expect(await warnings()).toContain(inRoot(named));
  });

  test("a file in the exec root is kept", () => {
    expect(existsSync(join(node.execRoot, "secrets/token"))).toBe(true);
  });

  test("volumes without a record are adopted, and an interrupted removal is finished", async () => {
    await node.docker("volume", "prune", "-f");
    expect(await node.docker("volume", "ls", "-q")).toBe("bound\nown\nshop_db");
    const mounts = ["own:/a", "shop_db:/b", "bound:/c"].flatMap((mount) => ["-v", mount]);
    expect(await shell(mounts, "cat /a/rows /b/rows /c/rows")).toBe("kept\npreciousprecious");
    expect(existsSync(inRoot("volumes/half"))).toBe(false);
  });

  test("removing a volume keeps the files next to its content, and its device", async () => {
    await node.docker("volume", "create", "loose");
    await node.docker("volume", "rm", "loose", "bound", "shop_db");
    expect(existsSync(inRoot("volumes/loose/rows"))).toBe(true);
    expect(existsSync(join(node.folder, "outside/rows"))).toBe(true);
    expect(existsSync(inRoot("volumes/shop_db"))).toBe(false);
  });

  test("a warning is cleared when its file is removed", async () => {
    await rm(inRoot("containers/notes.txt"));
    expect(await warnings()).not.toContain("notes.txt");
  });
});

describe("a disk that the operator mounted", () => {
  test.each(["_data", "_data/below"])("at %s of a volume is kept with its data", async (place) => {
    await node.docker("volume", "create", "pg");
    const path = inRoot(`volumes/pg/${place}`);
    await node.inside("sh", "-c", `mkdir -p ${path}; mount -t tmpfs disk ${path}`);
    const table = `/${place}/table`;
    await shell(["-v", "pg:/_data"], `echo row >${table}`);
    const { err } = await node.dockerRun("volume", "rm", "pg");
    expect(err).toContain(`a file system that Shoal did not mount is at ${path}`);
    await node.docker("volume", "prune", "-af");
    expect(await shell(["-v", "pg:/_data"], `cat ${table}`)).toBe("row");
    await node.inside("umount", path);
    await node.docker("volume", "rm", "pg");
  });

  test("under a bind source survives a copy from a stopped container and an rbind volume", async () => {
    const source = join(node.folder, "shared");
    await node.inside("sh", "-c", `mkdir -p ${source}/disk; mount -t tmpfs disk ${source}/disk`);
    const box = await node.docker("create", ...isolated, "-v", `${source}:/s`, "busybox", "true");
    await node.docker("cp", `${box}:/etc/passwd`, join(node.folder, "passwd"));
    expect(await isMounted(`${source}/disk`)).toBe(true);
    const options = ["type=none", "o=rbind", `device=${source}`].flatMap((one) => ["-o", one]);
    await node.docker("volume", "create", ...options, "tree");
    await shell(["-v", "tree:/t"], "true");
    await node.docker("volume", "rm", "tree");
    expect(await isMounted(`${source}/disk`)).toBe(true);
  });

  test("over a volume with options is not mistaken for the volume's own mount", async () => {
    await node.docker("volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "scratch");
    const path = inRoot("volumes/scratch/_data");
    await node.inside("mount", "-t", "ramfs", "disk", path);
    await shell(["-v", "scratch:/s"], "true");
    expect(await isMounted(path)).toBe(true);
  });
});

test("removing a volume that is a symlink removes only the link", async () => {
  await node.docker("volume", "create", "linked");
  const target = join(node.folder, "big-disk");
  await rename(inRoot("volumes/linked"), target);
  await symlink(target, inRoot("volumes/linked"));
  await shell(["-v", "linked:/d"], "echo row >/d/table");
  await node.docker("volume", "rm", "linked");
  expect(await readFile(join(target, "_data/table"), "utf8")).toBe("row\n");
});

test("a file at the path of the API socket is not replaced", async () => {
  await node.stop();
  await put(node.socket);
  expect(await node.tryStart()).toBe(false);
  expect(node.output).toContain("the path exists and is not a socket");
  expect(await readFile(node.socket, "utf8")).toBe("precious");
  await rm(node.socket);
  await node.start();
});

test("containers survive a start on an empty data root, and work after the data root has moved", async () => {
  await node.docker("run", "-d", ...isolated, "--name", "live", "busybox", "sleep", "3d");
  const script = ["busybox", "sh", "-c", "echo run >>/d/runs; wc -l </d/runs"];
  await node.docker("run", ...isolated, "--name", "ended", "-v", "moved:/d", ...script);
  await node.stop();
  const moved = join(node.folder, "moved");
  await rename(node.dataRoot, moved);
  await node.start();
  expect(await warnings()).toMatch(/container \w{64} is running .* no record of it/);
  expect(await node.processes("sleep 3d")).toHaveLength(1);
  await node.stop();
  await rm(node.dataRoot, { recursive: true });
  node.dataRoot = moved;
  await node.start();
  expect(await node.docker("exec", "live", "echo", "alive")).toBe("alive");
  await node.docker("cp", "ended:/d/runs", join(node.folder, "runs"));
  expect(await readFile(join(node.folder, "runs"), "utf8")).toBe("run\n");
  await node.docker("start", "-a", "ended");
  expect(await node.docker("logs", "ended")).toBe("1\n2");
  expect(await node.docker("inspect", "ended")).not.toContain(join(node.folder, "data"));
  await node.docker("rm", "-f", "live", "ended");
});

/**
 * Tests the contents, references and removal of volumes with the real native core. Requires root
 * and the built core.
 */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import {
  chmod,
  chown,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  symlink,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { fillVolume } from "../../src/engine/adapters/containers/volume-fill.ts";
import { createVolumeStore } from "../../src/engine/adapters/containers/volume-store.ts";
import type { InstantMs } from "../../src/lib/clock.ts";
import type { Mount, VolumeOptions } from "../../src/model/task.ts";
import { taskContainerId } from "../../src/model/task-container-id.ts";
import { aMount, aTaskSpec } from "../../src/model/testing/rows.ts";
import { busyboxArchive, stream } from "../lib/busybox-image.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { destroy, type EmbeddedEngine, leave, missing, open } from "./embedded-engine.ts";

const plain: VolumeOptions = { noCopy: false, subpath: "", labels: {}, driver: null };
const aVolume = (source: string | null, target: string, over: Partial<Mount> = {}) =>
  aMount({ kind: "volume", source, target, ...over });

describe.skipIf(missing !== null)(`volumes (needs: ${missing})`, () => {
  let root = "";
  let node: EmbeddedEngine;

  beforeAll(async () => {
    const host = await LoneNode.create("volumes");
    root = host.folder;
    // Put the data root behind a symlink, as is common when it is on another disk.
    await rename(host.dataRoot, join(root, "disk"));
    await symlink(join(root, "disk"), host.dataRoot);
    node = await open(host);
    for (const [tag, volumes] of [
      ["busybox:plain", {}],
      ["busybox:volume", { "/etc": {} }],
    ] as const) {
      const archive = await busyboxArchive(tag, (config) => ({
        ...config,
        config: { Cmd: ["sh"], Volumes: volumes },
      }));
      for await (const line of node.images.load(stream(archive))) expect(line).toContain("Loaded");
    }
  });
  afterAll(async () => {
    if (node !== undefined) await destroy(node);
    expect(existsSync(root)).toBe(false);
  });

  async function create(name: string, script: string, mounts: readonly Mount[], image = "plain") {
    const { container } = aTaskSpec();
    const id = taskContainerId(name);
    await node.engine.create({
      id,
      name,
      spec: { ...container, image: `busybox:${image}`, command: ["sh", "-c", script], mounts },
      labels: {},
      limits: null,
      logDriver: null,
      networks: [],
      hostNetwork: false,
      ports: [],
      files: () => [],
    });
    return id;
  }
  /** Runs a container to completion and returns its output. The container is not removed. */
  async function run(name: string, script: string, mounts: readonly Mount[], image?: string) {
    const id = await create(name, script, mounts, image);
    await node.engine.start(id);
    await node.engine.wait(id, new AbortController().signal);
    let text = "";
    const query = { stdout: true, stderr: true, tail: -1, sinceNs: null, untilNs: null };
    const { signal } = new AbortController();
    for await (const { line } of node.engine.logs(id, { ...query, follow: false, signal })) {
      text += new TextDecoder().decode(line);
    }
    return text;
  }
  const names = () => node.engine.volumes.list().map(({ name }) => name);

  test("a new volume is populated from the image, keeps written data, and cannot be removed while in use", async () => {
    const data = aVolume("data", "/etc");
    expect(await run("first", "cat /etc/group; echo more > /etc/more", [data])).toContain(
      "web:x:34",
    );
    await expect(node.engine.volumes.remove("data", false)).rejects.toThrow(
      `remove data: volume is in use - [${taskContainerId("first")}]`,
    );
    await node.engine.remove(taskContainerId("first"), false);
    // Mount it again after a daemon restart, read-only and at a different path.
    leave(node);
    node = await open(node.host);
    const again = await run("second", "cat /d/more; ls /d; touch /d/x 2>&1", [
      aVolume("data", "/d", { readOnly: true }),
    ]);
    expect(again).toContain("more\ngroup\n");
    expect(again).toContain("touch: /d/x: Read-only file system");
    const below = aVolume("data", "/d", { volume: { ...plain, subpath: "more" } });
    expect(await run("third", "cat /d", [below])).toBe("more\n");
    const empty = aVolume("empty", "/etc", { volume: { ...plain, noCopy: true } });
    expect(await run("fourth", "ls /etc", [empty])).toBe("hostname\nhosts\nresolv.conf\n");
    const nowhere = aVolume("data", "/d", { volume: { ...plain, subpath: "nope" } });
    await expect(create("fifth", "true", [nowhere])).rejects.toThrow(
      /cannot access path .*\/data\/_data\/nope: .*no such file or directory/,
    );
    for (const name of ["second", "third", "fourth"]) {
      await node.engine.remove(taskContainerId(name), false);
    }
    await node.engine.volumes.remove("data", false);
    await node.engine.volumes.remove("empty", false);
    expect(await readdir(join(root, "data", "volumes"))).toEqual([]);
  });

  test("anonymous volumes, including those declared by the image, are removed with their container", async () => {
    const output = await run(
      "nameless",
      "cat /etc/group; touch /v/x",
      [aVolume(null, "/v")],
      "volume",
    );
    expect(output).toContain("web:x:34");
    const { mounts } = await node.engine.get("nameless");
    expect(mounts.map(({ target, isAnonymous }) => [target, isAnonymous])).toEqual([
      ["/v", true],
      ["/etc", true],
    ]);
    expect(names().toSorted()).toEqual(mounts.map(({ source }) => source).toSorted());
    await node.engine.remove(taskContainerId("nameless"), false);
    expect(names()).toEqual([]);
    // An anonymous volume that was restored without its container is kept.
    const store = createVolumeStore(join(root, "data"));
    const left = { name: "left", labels: {}, options: {}, createdAt: 0 as InstantMs };
    await store.save({ ...left, mountpoint: store.getMountpoint("left"), containerId: "gone" });
    leave(node);
    node = await open(node.host);
    expect(names()).toEqual(["left"]);
    await node.engine.volumes.remove("left", false);
  });

  test("a volume with driver options stays mounted while a container uses it", async () => {
    const outside = join(root, "outside");
    await mkdir(outside);
    await writeFile(join(outside, "f"), "bound\n");
    await node.engine.volumes.create("local", {
      name: "bound",
      labels: {},
      options: { type: "none", o: "bind", device: outside },
    });
    const memory = { type: "tmpfs", device: "tmpfs", o: "size=1m,uid=33" };
    const scratch = aVolume("scratch", "/s", {
      volume: { ...plain, driver: { name: "local", options: memory } },
    });
    const mounts = [aVolume("bound", "/b"), scratch];
    expect(
      await run(
        "one",
        "cat /b/f; stat -c %u /s; echo kept > /s/x; grep ' /s ' /proc/mounts",
        mounts,
      ),
    ).toMatch(/^bound\n33\ntmpfs \/s tmpfs .*size=1024k/);
    expect(await run("two", "cat /s/x", mounts)).toBe("kept\n");
    for (const name of ["one", "two"]) await node.engine.remove(taskContainerId(name), false);
    expect(await readFile("/proc/self/mountinfo", "utf8")).not.toContain(`${root}/disk/volumes`);
    for (const name of ["bound", "scratch"]) await node.engine.volumes.remove(name, false);
    const past = { sinceNs: 0n, untilNs: BigInt(Date.now()) * 1_000_000n };
    const told: string[] = [];
    for await (const event of node.engine.events.read({
      ...past,
      signal: AbortSignal.timeout(1_000),
    })) {
      if (event.type === "volume" && event.actorId === "scratch") told.push(event.action);
    }
    expect(told).toEqual(["create", "mount", "mount", "unmount", "unmount", "destroy"]);
    expect(await readdir(outside)).toEqual(["f"]);
    const broken = { type: "ext4", device: "/no/such/disk" };
    const bad = aVolume("bad", "/b", {
      volume: { ...plain, driver: { name: "", options: broken } },
    });
    await expect(create("three", "true", [bad])).rejects.toThrow(
      /failed to mount local volume: mount \/no\/such\/disk:.*\/bad\/_data: .*(does not exist|[Nn]o such file)/,
    );
    await node.engine.volumes.remove("bad", false);
  });

  test("a missing bind source is created on request", async () => {
    const source = join(root, "made", "here");
    const bind = aMount({ source, target: "/m", createSource: true });
    expect(await run("binder", "echo in > /m/f; cat /m/f", [bind])).toBe("in\n");
    expect(await readFile(join(source, "f"), "utf8")).toBe("in\n");
    await node.engine.remove(taskContainerId("binder"), false);
  });
});

describe.skipIf(process.getuid?.() !== 0)("populating a volume (needs: root)", () => {
  test("merges layers: removed files are absent, owners and modes are kept, and symlinks cannot escape", async () => {
    const root = await mkdtemp("/tmp/shoal-fill-");
    try {
      const [low, high] = [join(root, "a:b,c"), join(root, "high")];
      for (const layer of [low, high]) await mkdir(join(layer, "srv/data"), { recursive: true });
      for (const name of ["kept", "gone"]) await writeFile(join(low, "srv/data", name), name);
      await chown(join(low, "srv/data/kept"), 5, 6);
      execFileSync("mknod", [join(high, "srv/data/gone"), "c", "0", "0"]);
      await chown(join(high, "srv/data"), 70, 71);
      await chmod(join(high, "srv/data"), 0o750);
      await symlink("/srv/data", join(high, "link"));
      await symlink("/../../../etc", join(high, "out"));
      const store = createVolumeStore(join(root, "node"));
      await store.load();
      const filled = async (name: string, path: string) => {
        const volume = {
          name,
          labels: {},
          options: {},
          createdAt: 0 as InstantMs,
          mountpoint: store.getMountpoint(name),
          containerId: null,
        };
        await store.save(volume);
        const directory = volume.mountpoint;
        await store.populate(volume, { directory, layers: [low, high], path, copyMode: "empty" });
        return volume.mountpoint;
      };
      for (const path of ["/srv/data", "/link/"]) {
        const data = await filled(`v${path.length}`, path);
        expect(await readdir(data)).toEqual(["kept"]);
        expect(await stat(data)).toMatchObject({ uid: 70, gid: 71, mode: 0o40750 });
        expect(await stat(join(data, "kept"))).toMatchObject({ uid: 5, gid: 6 });
      }
      expect(await readdir(await filled("out", "/out"))).toEqual([]);
      expect(await readdir(await filled("none", "/none"))).toEqual([]);
      expect((await readdir(join(root, "node/volumes"))).toSorted()).toEqual([
        "none",
        "out",
        "v6",
        "v9",
      ]);
    } finally {
      await rm(root, { recursive: true, force: true });
    }
  });

  test("keeps links, holes and attributes, and leaves the target of a symlink unchanged", async () => {
    const root = await mkdtemp("/tmp/shoal-fill-");
    const shell = (script: string) =>
      execFileSync("sh", ["-ec", script], { cwd: root, encoding: "utf8" });
    try {
      shell(`mkdir -p layer/data volume; touch outside; chmod 600 outside; cd layer/data
        ln -s ${root}/outside link; echo a >file; ln file hard; mkfifo pipe; truncate -s 64M holes
        chown 5:6 file; chmod 4750 file; setfattr -n user.a -v 1 file`);
      const [directory, layers] = [join(root, "volume"), [join(root, "layer")]];
      await fillVolume(root, "v", { directory, layers, path: "/data", copyMode: "empty" });
      const describeTree = (path: string) =>
        shell(`cd ${path}; find . -printf '%p %y %m %U:%G %n %T@ %b\\n' | sort; getfattr -d file`);
      expect(describeTree("volume")).toBe(describeTree("layer/data"));
      expect((await stat(join(root, "outside"))).mode).toBe(0o100600);
    } finally {
      await rm(root, { recursive: true, force: true });
    }
  });
});

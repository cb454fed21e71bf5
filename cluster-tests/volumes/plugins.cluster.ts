/**
 * Tests volume plugins on one node with the Docker CLI: a scripted plugin for the protocol and for
 * failures, and rclone by socket and as a managed plugin.
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { must, programs, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { ScriptedPlugin } from "../lib/scripted-plugin.ts";

let node: LoneNode;
let plugin: ScriptedPlugin;
const daemonFlags = ["--registry", "127.0.0.1:5000"];

/** Runs a Docker command whose arguments contain no spaces. */
const docker = (command: string) => node.docker(...command.split(" "));
async function failureOf(command: string): Promise<string> {
  const { code, err } = await node.dockerRun(...command.split(" "));
  expect(code).not.toBe(0);
  return err;
}
const waitFor = (description: string, isMet: () => boolean | Promise<boolean>) =>
  until(description, async () => ((await isMet()) ? true : null), 40_000);
const waitForReason = (service: string, reason: string) =>
  waitFor(`the reason "${reason}"`, async () => {
    const args = ["-H", `unix://${node.socket}`, "service", "explain", "-v", service];
    return (await must(join(programs, "shoal"), args)).includes(reason);
  });
const createService = (name: string, mount: string) =>
  docker(
    `service create -d --no-resolve-image --name ${name} --restart-delay 1s --stop-grace-period 1ms --mount dst=/data,${mount} busybox sleep 1d`,
  );
const run = "run --network none";

beforeAll(async () => {
  node = await LoneNode.create("plugins");
  plugin = new ScriptedPlugin(join(node.folder, "scripted"));
  await plugin.listen();
  await node.inside("mkdir", "-p", "/run/docker/plugins");
  await node.inside("ln", "-s", plugin.socket, "/run/docker/plugins/scripted.sock");
  await node.start(...daemonFlags);
  await node.loadBusybox();
  await node.init();
});
afterAll(async () => {
  await plugin?.close();
  await node?.destroy();
});

describe("a plugin with a socket", { timeout: 60_000 }, () => {
  test("a volume is mounted while a container runs or is copied from", async () => {
    await docker("volume create -d scripted --label team=a -o size=1 data");
    expect(await node.get("/volumes/data")).toMatchObject({
      Driver: "scripted",
      Scope: "global",
      Labels: { team: "a" },
      Options: { size: "1" },
      Status: { size: 1 },
    });
    plugin.requests.length = 0;
    await docker(`${run} --name writer -v data:/data -v data:/again busybox touch /data/file`);
    await docker(`cp writer:/again/file ${node.folder}/file`);
    await waitFor("the last unmount", () => plugin.mounts.size === 0);
    const mountAndUnmount = ["Mount data", "Unmount data"];
    expect(plugin.requests.slice(0, 4)).toEqual([...mountAndUnmount, ...mountAndUnmount]);
    expect(await docker("inspect -f {{range.Mounts}}{{.Driver}},{{end}} writer")).toBe(
      "scripted,scripted,",
    );
    expect(await failureOf("volume rm data")).toContain("volume is in use");
    await docker("rm writer");
    await docker("volume prune -f");
    expect([...plugin.volumes.keys()]).toEqual(["data"]);
  });

  test("an anonymous volume receives the image's files and is removed with its container", async () => {
    await docker(`${run} --name anonymous --volume-driver scripted -v /bin busybox ls /bin/sh`);
    expect(plugin.volumes.size).toBe(2);
    await docker("rm -v anonymous");
    expect([...plugin.volumes.keys()]).toEqual(["data"]);
  });

  test("a name belongs to one driver until the volume is deleted in the plugin", async () => {
    plugin.volumes.set("remote", {});
    await docker(`${run} --rm -v remote:/data busybox true`);
    expect(await failureOf("volume create -d local remote")).toContain("must be unique");
    plugin.volumes.delete("remote");
    await docker("volume create -d local remote");
    expect(await failureOf("volume create -d scripted remote")).toContain("must be unique");
  });

  test.each([
    ["error=denied", "VolumeDriver.Mount: denied", 0],
    ["path=relative", "is not an absolute path", 1],
    ["path=/etc", "outside its own directories", 1],
    ["path=/missing", "no such file or directory", 1],
  ])("a mount with %s fails and leaves no mount", async (option, message, unmounts) => {
    await docker(`volume create -d scripted -o ${option} bad`);
    plugin.requests.length = 0;
    expect(await failureOf(`${run} --name bad -v bad:/data busybox true`)).toContain(message);
    await docker("rm bad");
    await docker("volume rm bad");
    expect(plugin.requests.filter((request) => request === "Unmount bad")).toHaveLength(unmounts);
    expect(plugin.mounts.size).toBe(0);
  });

  test("a task waits for a missing or hung plugin with a reason", async () => {
    await createService("absent", "src=absent,volume-driver=absent");
    await waitForReason("absent", "volume plugin absent is not installed");
    plugin.hangs = (request) => request === "Mount slow";
    await createService("slow", "src=slow,volume-driver=scripted");
    await waitForReason("slow", "waiting for volume plugin scripted to mount volume slow");
    plugin.resume();
    await node.converged("slow", 1);
    await docker("service rm absent slow");
    await waitFor("the task's unmount", () => plugin.mounts.size === 0);
  });

  test("a hung plugin blocks neither the daemon's start nor the list, and receives its Unmount later", async () => {
    await docker(`${run} -d --name crashed -v data:/data busybox sleep 1d`);
    const pid = await docker("inspect -f {{.State.Pid}} crashed");
    await node.stop("KILL");
    await node.inside("kill", "-KILL", pid);
    plugin.hangs = () => true;
    await node.start(...daemonFlags);
    const [list, conflict] = await Promise.all([
      node.get<{ Volumes: { Name: string }[]; Warnings: string[] }>("/volumes"),
      failureOf("volume create -d local data"),
    ]);
    expect(list.Volumes.map(({ Name }) => Name).sort()).toEqual(["data", "remote", "slow"]);
    expect(list.Warnings).toEqual([expect.stringContaining("plugin scripted")]);
    expect(conflict).toContain("must be unique");
    expect(plugin.mounts.size).toBe(1);
    plugin.resume();
    await waitFor("the missing unmount", () => plugin.mounts.size === 0);
  });
});

const rclonePrograms = ["/usr/bin/rclone", "/usr/bin/fusermount3"];

describe.skipIf(![...rclonePrograms, "/dev/fuse"].every(existsSync))(
  "rclone",
  { timeout: 120_000 },
  () => {
    const source = () => join(node.folder, "source");
    const remote = "127.0.0.1:5000/team/rclone";

    beforeAll(async () => {
      await mkdir(source());
      await writeFile(join(source(), "greeting"), "hello");
    });

    /** Writes the directory for `docker plugin create`, with rclone and its libraries. */
    async function writePluginDirectory(overrides: object = {}): Promise<string> {
      const directory = await mkdtemp(join(node.folder, "rclone-plugin-"));
      const rootfs = join(directory, "rootfs");
      await mkdir(join(rootfs, "tmp"), { recursive: true });
      const libraries = (await must("ldd", rclonePrograms)).match(/\/\S+\.so\S*/g) ?? [];
      await must("cp", ["--parents", "-L", ...new Set([...rclonePrograms, ...libraries]), rootfs]);
      await symlink("fusermount3", join(rootfs, "usr/bin/fusermount"));
      const config = {
        entrypoint: ["rclone", "serve", "docker", "--base-dir", "/mnt"],
        interface: { socket: "rclone.sock", types: ["docker.volumedriver/1.0"] },
        linux: { capabilities: ["CAP_SYS_ADMIN"], devices: [{ path: "/dev/fuse" }] },
        mounts: [
          {
            name: "files",
            source: "/missing",
            destination: "/files",
            type: "bind",
            options: ["rbind"],
            settable: ["source"],
          },
        ],
        propagatedMount: "/mnt",
        ...overrides,
      };
      await writeFile(join(directory, "config.json"), JSON.stringify(config));
      return directory;
    }

    test("it serves a volume by socket", async () => {
      const state = join(node.folder, "rclone");
      const args = `serve docker --socket-addr /run/docker/plugins/files.sock --base-dir ${state}/mnt --cache-dir ${state}/cache --config ${state}/config`;
      // The process ends with the node's namespaces.
      spawn("nsenter", node.enter("rclone", ...args.split(" ")), { stdio: "ignore" });
      await docker(`volume create -d files -o remote=${source()} by-socket`);
      await docker(`${run} --name copier -v by-socket:/data busybox cp /data/greeting /data/copy`);
      await docker(`cp copier:/data/copy ${node.folder}/copy`);
      expect(await readFile(join(source(), "copy"), "utf8")).toBe("hello");
      expect(await readFile(join(node.folder, "copy"), "utf8")).toBe("hello");
    });

    test("an empty volume receives the image's files", async () => {
      await docker(`${run} --name seed busybox cp /.dockerenv /tmp/seed`);
      await docker("commit seed seeded");
      const target = join(node.folder, "empty");
      await mkdir(target);
      await docker(`volume create -d files -o remote=${target} empty`);
      await docker(`${run} --rm -v empty:/tmp seeded true`);
      expect(existsSync(join(target, "seed"))).toBe(true);
    });

    test("it is created, pushed, installed, configured and upgraded as a managed plugin", async () => {
      await docker(`plugin create ${remote} ${await writePluginDirectory()}`);
      await docker(`plugin push ${remote}`);
      await docker(`plugin rm ${remote}`);
      expect((await node.call("POST", `/plugins/pull?remote=${remote}`, [])).message).toBe(
        "incorrect privileges",
      );
      await docker(`plugin install --grant-all-permissions --disable --alias managed ${remote}`);
      expect(await failureOf("plugin enable managed")).toContain("/missing");
      await docker(`plugin set managed files.source=${source()}`);
      await docker("plugin upgrade --grant-all-permissions managed");
      await createService("reader", "src=files,volume-driver=managed,volume-opt=remote=/files");
      await waitForReason("reader", "volume plugin managed is disabled");
      await docker("plugin enable managed");
      await node.converged("reader", 1);
      expect(await docker(`${run} --rm -v files:/data busybox cat /data/greeting`)).toBe("hello");
      expect(await docker("info -f {{.Plugins.Volume}}")).toBe(
        "[local files managed:latest scripted]",
      );
      expect(await failureOf("plugin disable managed")).toContain(
        "plugin managed:latest is in use",
      );
    });

    const bind = (path: string, destination = path, options = ["rbind"]) => ({
      name: destination.split("/").at(-1),
      source: path,
      destination,
      type: "bind",
      options,
      settable: ["source"],
    });

    /** Enables rclone with other mounts, and reads a file through a volume of `directory`. */
    async function readThroughPlugin(config: object, directory: string): Promise<string> {
      const mountsBefore = await node.inside("findmnt", "-rno", "TARGET", "-R", "/dev");
      await docker(`plugin create standin ${await writePluginDirectory(config)}`);
      await docker("plugin enable standin");
      await docker(`volume create -d standin -o remote=${directory} through`);
      const script = "echo written > /data/note && cat /data/note";
      const text = await node.docker(
        ...`${run} --rm -v through:/data busybox sh -c`.split(" "),
        script,
      );
      for (const command of ["volume rm through", "plugin disable standin", "plugin rm standin"])
        await docker(command);
      expect(await node.inside("findmnt", "-rno", "TARGET", "-R", "/dev")).toBe(mountsBefore);
      return text;
    }

    test("it runs with the mounts of vieux/sshfs: Docker's plugin directory, and an empty source", async () => {
      if (existsSync("/var/lib/docker"))
        await node.inside("mount", "-t", "tmpfs", "hidden", "/var/lib/docker");
      const mounts = [bind("/var/lib/docker/plugins/", "/state"), bind("", "/root/.ssh")];
      const config = { mounts, network: { type: "host" } };
      expect(await readThroughPlugin(config, "/state")).toBe("written");
      expect(await readFile(join(node.dataRoot, "plugins/state/note"), "utf8")).toBe("written\n");
    });

    test("it runs with the mounts of block storage plugins: the host's /dev, /sys and /var/run", async () => {
      const config = {
        mounts: [bind("/dev", "/dev", ["rbind", "shared"]), bind("/sys"), bind("/var/run")],
        linux: { capabilities: ["CAP_SYS_ADMIN"], allowAllDevices: true, devices: null },
        network: { type: "host" },
      };
      expect(await readThroughPlugin(config, "/tmp")).toBe("written");
    });

    test("a managed plugin outlives the daemon, and its crash replaces the tasks that use it", async () => {
      const findPids = () => node.processes("rclone serve docker --base-dir /mnt");
      const pids = await findPids();
      await node.stop("KILL");
      await node.start(...daemonFlags);
      expect(await docker(`${run} --rm -v files:/data busybox cat /data/greeting`)).toBe("hello");
      expect(await findPids()).toEqual(pids);
      await node.inside("kill", "-KILL", ...pids);
      await waitForReason("reader", "volume files is disconnected");
      await node.converged("reader", 1);
      const container = await docker("ps -q --filter name=reader");
      expect(await docker(`exec ${container} cat /data/greeting`)).toBe("hello");
      await docker("service rm reader");
      await waitFor(
        "the volume to be unused",
        async () => (await node.dockerRun("volume", "rm", "files")).code === 0,
      );
      await docker("plugin disable managed");
      await docker("plugin rm managed");
      expect(await findPids()).toEqual([]);
      expect(await node.inside("cat", "/proc/mounts")).not.toContain("propagated-mount");
    });
  },
);

/** Verifies on a real node that the options in the label `shoal.container` take effect. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { ContainerOptions } from "../../src/model/container-options.ts";
import { must, programs, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { busyboxTar } from "../lib/swarm.ts";

let node: LoneNode;
const shoal = (...args: string[]) =>
  must(join(programs, "shoal"), args, { env: { DOCKER_HOST: `unix://${node.socket}` } });

beforeAll(async () => {
  node = await LoneNode.create("options");
  await node.start();
  await node.init();
  const tar = await busyboxTar(node.folder);
  await node.docker("import", tar, "plain");
  await node.docker("import", "--change", 'ENTRYPOINT ["echo", "entrypoint"]', tar, "wrapped");
  await node.docker("import", "--change", 'ENTRYPOINT ["true"]', tar, "step");
}, 120_000);
afterAll(() => node?.destroy(), 120_000);

/** Deploys a stack with the service `web`, and returns the ID of its container. */
async function deploy(
  stack: string,
  options: ContainerOptions,
  keys: object = {},
): Promise<string> {
  const labels = { "shoal.container": JSON.stringify(options) };
  const web = {
    image: "plain",
    command: "sleep 600",
    stop_signal: "KILL",
    deploy: { labels },
    ...keys,
  };
  const file = join(node.folder, `${stack}.json`);
  await writeFile(file, JSON.stringify({ services: { web } }));
  await shoal("stack", "deploy", "--wait", "--resolve-image=never", "-c", file, stack);
  const list = () => node.docker("ps", "--quiet", "--filter", `name=${stack}_web.1.`);
  return await until("the task's container", async () => (await list()) || null);
}

const inside = (id: string, script: string) => node.docker("exec", id, "sh", "-c", script);
const inspect = async (id: string) => JSON.parse(await node.docker("inspect", id))[0];
/** Prints a setting of the container's cgroup, which has one name in each version. */
const cgroupFile = (v1: string, v2: string) =>
  `cat /sys/fs/cgroup/${v1} 2>/dev/null || cat /sys/fs/cgroup/${v2}`;

test.concurrent("options apply to tasks, release steps and runs, and a change replaces the task", async () => {
  const options: ContainerOptions = {
    cpu_period: 50_000,
    cpu_quota: 40_000,
    cpuset: "0",
    devices: ["/dev/zero:/dev/blank:r"],
    domainname: "example.test",
    entrypoint: [],
    mem_reservation: 16 * 2 ** 20,
    shm_size: 8 * 2 ** 20,
    tmpfs: ["/scratch:uid=33,mode=0700,exec"],
  };
  const keys = {
    image: "wrapped",
    hostname: "web",
    extra_hosts: ["node:host-gateway"],
    // The second step fails unless it keeps the entrypoint of its own image.
    pre_start: [
      { command: ["sh", "-c", "test -c /dev/blank"] },
      { image: "step", command: ["false"] },
    ],
  };
  const id = await deploy("small", options, keys);
  const mounts = await inside(id, "cat /proc/mounts");
  expect(mounts).toMatch(/ \/dev\/shm .*size=8192k/);
  expect(mounts).toMatch(/ \/scratch tmpfs (?!.*noexec).*mode=700,uid=33/);
  const script = [
    "cat /proc/sys/kernel/domainname",
    "grep Cpus_allowed_list /proc/self/status",

    cgroupFile("cpu/cpu.cfs_quota_us", "cpu.max"),
    "cat /etc/hosts",
  ];
  const seen = await inside(id, script.join("; "));
  expect(seen).toMatch(/^example.test\nCpus_allowed_list:\s+0\n40000\b/);
  expect(seen).toMatch(/^[\d.]+\s+node$/m);
  expect(seen).toContain("web.example.test");
  expect(await inspect(id)).toMatchObject({
    Path: "sleep",
    Config: { Domainname: "example.test" },
    HostConfig: {
      ShmSize: options.shm_size,
      CpusetCpus: "0",
      // Recent kernels accept a soft limit on cgroup v1, but do not store it.
      MemoryReservation: options.mem_reservation,
      Tmpfs: { "/scratch": "uid=33,mode=0700,exec" },
      Devices: [{ PathInContainer: "/dev/blank", CgroupPermissions: "r" }],
    },
  });
  expect(await shoal("service", "run", "small_web", "cat", "/proc/sys/kernel/domainname")).toBe(
    "example.test",
  );

  const exported = join(node.folder, "exported.yml");
  await writeFile(exported, await shoal("stack", "export", "small"));
  const plan = (file: string) =>
    shoal("stack", "plan", "--resolve-image=never", "-c", file, "small");
  await plan(exported);
  const replacement = await deploy("small", { ...options, shm_size: 2 ** 20 }, keys);
  expect(await inside(replacement, "cat /proc/mounts")).toMatch(/ \/dev\/shm .*size=1024k/);
  // A plan with changes has an exit code of its own.
  await expect(plan(exported)).rejects.toThrow("~ deploy.labels.shoal.container");
}, 120_000);

test.concurrent("a task can be privileged, and share the node's namespaces", async () => {
  const id = await deploy("wide", {
    privileged: true,
    pid: "host",
    ipc: "host",
    uts: "host",
    cgroup: "host",
  });
  const links = "for kind in pid ipc uts cgroup; do busybox readlink /proc/self/ns/$kind; done";
  expect(await inside(id, links)).toBe(await node.inside("sh", "-c", links));
  const bounding = "grep CapBnd /proc/self/status";
  expect(await inside(id, bounding)).toBe(await node.inside("sh", "-c", bounding));
  expect(await inside(id, "grep Seccomp: /proc/self/status")).toMatch(/0$/);
  expect(await inside(id, "grep ' /sys ' /proc/mounts")).toContain("sysfs rw");
  expect((await inspect(id)).HostConfig).toMatchObject({ Privileged: true, PidMode: "host" });
}, 120_000);

/**
 * Verifies that a node with a full disk rejects new work with a clear error, keeps running tasks,
 * and loses no acknowledged write. The data roots are small in-memory file systems, which the tests
 * fill and free.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { must, programs, until } from "../lib/command.ts";
import { dockerArchive } from "../lib/images.ts";
import { LoneNode } from "../lib/lone-node.ts";

/**
 * A manager's log takes 16 MiB and wants 10 MiB to stay free. The rest is for the images of the
 * tests.
 */
const dataBytes = 160 * 1024 * 1024;
const create = [
  ...["service", "create", "-d", "--no-resolve-image"],
  ...["--stop-signal", "KILL", "--restart-delay", "200ms"],
];

let manager: LoneNode;
let worker: LoneNode;
/**
 * A node outside the swarm, whose disk stays full. A worker frees the log records of removed tasks
 * seconds later, and one free block is enough to create or start a container.
 */
let standalone: LoneNode;

beforeAll(async () => {
  manager = await LoneNode.create("full-m");
  worker = await LoneNode.create("full-w", 2, manager);
  standalone = await LoneNode.create("full-s");
  const nodes = [manager, worker, standalone];
  for (const node of nodes)
    await node.inside("mount", "-t", "tmpfs", "-o", `size=${dataBytes}`, "tmpfs", node.dataRoot);
  await Promise.all(nodes.map((node) => node.start()));
  await manager.init();
  const token = await manager.docker("swarm", "join-token", "-q", "worker");
  await worker.docker("swarm", "join", "--token", token, `${manager.address}:2377`);
  await manager.nodesReady(2);
  for (const node of nodes) await node.loadBusybox();
  await manager.docker(...create, "--mode", "global", "--name", "base", "busybox", "sleep", "7d");
  await manager.converged("base", 2);
});
afterAll(async () => {
  for (const node of [standalone, worker, manager]) await node?.destroy();
});

/** Fills the node's data root until only `bytes` are free. */
async function fill(node: LoneNode, bytes = 0): Promise<void> {
  const path = join(node.dataRoot, "filler");
  const script = `free=$(($(stat -f -c '%a*%S' ${node.dataRoot}) - ${bytes})); [ $free -le 0 ] || head -c $free /dev/zero > ${path} || true`;
  await node.inside("sh", "-c", script);
}
async function free(node: LoneNode): Promise<void> {
  await node.inside("rm", "-f", join(node.dataRoot, "filler"));
}

async function untilRestricted(isRestricted: boolean): Promise<void> {
  await until(`the state to be ${isRestricted ? "restricted" : "open"}`, async () => {
    const { Warnings } = await manager.get<{ Warnings: string[] | null }>("/info");
    return /state is restricted/.test(String(Warnings)) === isRestricted ? true : null;
  });
}

async function untilOneContainer(): Promise<void> {
  await until("the worker to hold one container", async () => {
    const held = await worker.get<{ Names: string[]; Status: string }[]>("/containers/json?all=1");
    if (held.length === 1) return true;
    throw new Error(held.map(({ Names, Status }) => `${Names.join(" ")} ${Status}`).join(", "));
  });
}

test("the only manager replaces tasks, scales down and removes while a service floods its disk", async () => {
  const onWorker = ["--constraint", "node.role==worker", "--replicas", "2"];
  await manager.docker(...create, ...onWorker, "--name", "web", "busybox", "sleep", "2d");
  await manager.converged("web", 2);
  const pids = await manager.processes("sleep 7d");
  const onManager = ["--constraint", "node.role==manager", "--name", "flood"];
  const flood = "while :; do cat /dev/zero >>/flood; sleep 0.02; done 2>/dev/null";
  await manager.docker(...create, ...onManager, "busybox", "sh", "-c", flood);
  await untilRestricted(true);
  // The reserve must also survive a restart, during which the flood takes every byte that is freed.
  await manager.stop("KILL");
  await manager.start();
  await untilRestricted(true);
  const logStart = manager.output.length;

  const advice =
    /the swarm's state is restricted, .* `docker system prune`, .* `docker service rm`/;
  const spec = { Name: "raw", TaskTemplate: { ContainerSpec: { Image: "busybox" } } };
  expect(await manager.call("POST", "/services/create", spec)).toMatchObject({
    status: 503,
    message: expect.stringMatching(advice),
  });
  expect((await manager.dockerRun("service", "scale", "-d", "web=3")).err).toMatch(advice);
  const explain = ["-H", `unix://${manager.socket}`, "service", "explain", "web"];
  expect(await must(join(programs, "shoal"), explain)).toMatch(advice);

  const [killed = ""] = await worker.processes("sleep 2d");
  await worker.inside("kill", "-KILL", killed);
  await until("the killed task to be replaced", async () => {
    const running = await worker.processes("sleep 2d");
    return running.length === 2 && !running.includes(killed) ? true : null;
  });
  await manager.docker("node", "update", "--label-add", "seen=yes", worker.name);
  await manager.docker("service", "scale", "-d", "web=1");
  await until("the scale-down", async () =>
    (await worker.processes("sleep 2d")).length === 1 ? true : null,
  );
  await manager.docker("system", "prune", "-f");
  await manager.docker("service", "rm", "web", "flood");
  await untilRestricted(false);
  expect(manager.output.slice(logStart)).not.toMatch(/not committed|failed to store/);
  await manager.docker(...create, "--name", "after", "busybox", "sleep", "1d");
  await manager.converged("after", 1);
  await manager.docker("service", "rm", "after");
  expect(await manager.processes("sleep 7d")).toEqual(pids);
});

test("a manager starts on a full disk with all acknowledged writes", async () => {
  await manager.docker(...create, "--name", "kept", "--replicas", "0", "busybox", "true");
  const write = ["dd", "if=/dev/zero", "of=/large/file", "bs=1M", "count=30"];
  await manager.docker("run", "--rm", "-v", "large:/large", "busybox", ...write);
  const list = () => manager.docker("service", "ls", "--format", "{{.ID}} {{.Name}}");
  const before = await list();
  const pids = await manager.processes("sleep 7d");
  await manager.stop();
  await fill(manager);
  await manager.start();
  expect(await list()).toBe(before);
  await manager.converged("base", 2);
  await manager.docker("volume", "rm", "large");
  await untilRestricted(false);
  await free(manager);
  const { Warnings } = await manager.get<{ Warnings: string[] | null }>("/info");
  expect(String(Warnings)).not.toContain("overlay");
  expect(await manager.processes("sleep 7d")).toEqual(pids);
});

test("a worker whose disk is full keeps its running tasks, and new ones wait with the reason", async () => {
  // Wait for the earlier tests' services to be removed. The worker learns of the last one from a
  // manager that has just restarted.
  await untilOneContainer();
  const pids = await worker.processes("sleep 7d");
  await fill(worker);
  await manager.docker(
    ...create,
    "--restart-condition",
    "none",
    "--constraint",
    "node.role==worker",
    "--name",
    "more",
    "busybox",
    "sleep",
    "1d",
  );
  await until("the task to wait for the node", async () => {
    const tasks = await manager.tasks("more");
    const waits = tasks.some(({ Status }) => /cannot start tasks/.test(Status.Err ?? ""));
    if (waits) return true;
    throw new Error(JSON.stringify(tasks.map(({ Status }) => Status)));
  });
  expect(await worker.processes("sleep 7d")).toEqual(pids);
  await manager.converged("base", 2);
  expect(await worker.get("/containers/json?all=1")).toHaveLength(1);
  await free(worker);
  await manager.converged("more", 1);
  await manager.docker("service", "rm", "more");
  await untilOneContainer();
});

test("an image that does not fit is rejected and leaves nothing behind", async () => {
  const archive = join(worker.folder, "big.tar");
  await must("sh", [
    "-c",
    `mkdir -p ${worker.folder}/big && head -c 60000000 /dev/urandom > ${worker.folder}/big/data && tar -C ${worker.folder}/big -cf ${archive} .`,
  ]);
  const image = await readFile(await dockerArchive(worker.folder, archive, "big:1"));
  const root = await readFile(archive);
  const held = async (): Promise<string> =>
    await worker.inside("sh", "-c", `cd ${worker.dataRoot} && find images layers | sort`);
  const before = await held();
  const images = await worker.get("/images/json");
  const tar = { headers: { "Content-Type": "application/x-tar" } };
  for (const [path, bytes, room] of [
    ["/images/load", image, 30_000_000],
    ["/images/load", image, 90_000_000],
    ["/images/create?fromSrc=-&repo=big", root, 30_000_000],
    ["/images/create?fromSrc=-&repo=big", root, 90_000_000],
  ] as const) {
    await fill(worker, room);
    const answer = await worker.call("POST", path, bytes, tar).catch(async (error) => {
      throw new Error(`${path} ${room}: ${error} ${worker.exitCode} ${worker.output.slice(-3000)}`);
    });
    expect(worker.exitCode, worker.output).toBe(null);
    expect(answer.status >= 400 || answer.text.includes("errorDetail"), answer.text).toBe(true);
    expect(answer.text).toMatch(/no space left on device/i);
    await free(worker);
    expect(await held()).toBe(before);
    expect(await worker.get("/images/json")).toEqual(images);
  }
  const { code, out } = await worker.dockerRun(
    "load",
    "-i",
    join(worker.folder, "big-1-amd64.docker.tar"),
  );
  expect([code, out.includes("Loaded image: big:1")]).toEqual([0, true]);
});

test("on a full disk, docker run and commit fail with the reason and no partial results, and containers can be stopped", async () => {
  // The daemon changes these by itself, whatever the commands do.
  const own = ["filler", ".spare-files", "disk-probe"];
  const find = `find . ${own.map((name) => `-path ./${name} -prune -o`).join(" ")} -print`;
  const files = async () =>
    await standalone.inside("sh", "-c", `cd ${standalone.dataRoot} && ${find} | sort`);
  const prints = "while :; do echo line; sleep 0.02; done";
  await standalone.docker("run", "-d", "--name", "talks", "busybox", "sh", "-c", prints);
  const writes = ["dd", "if=/dev/urandom", "of=/big", "bs=1M", "count=20"];
  await standalone.docker("run", "--name", "wrote", "busybox", ...writes);
  const before = await until("the records to be written", async () => {
    const listing = await files();
    return listing.includes(".tmp-") ? null : listing;
  });
  await fill(standalone);
  const refused = [
    ["create", "busybox", "true"],
    ["run", "--rm", "busybox", "true"],
    ["run", "--rm", "-v", "/data", "busybox", "true"],
    ["start", "wrote"],
    ["commit", "wrote", "image:1"],
    ["volume", "create", "data"],
  ];
  for (const args of refused) {
    const { code, err } = await standalone.dockerRun(...args);
    expect([args, code === 0, err]).toEqual([
      args,
      false,
      expect.stringMatching(/ .+: no space left on device/),
    ]);
  }
  await expect.poll(files).toBe(before);
  expect(standalone.output).not.toContain("request failed unexpectedly");
  // A log that does not fit has a gap. The container keeps running, and exec, stop and remove still
  // work.
  expect(await standalone.docker("exec", "talks", "echo", "on")).toBe("on");
  await standalone.docker("stop", "-t", "0", "talks");
  await standalone.docker("rm", "-f", "talks");
  await free(standalone);
  await standalone.docker("start", "-a", "wrote");
  await standalone.docker("rm", "wrote");
  expect(await standalone.docker("run", "--rm", "busybox", "echo", "on")).toBe("on");
});

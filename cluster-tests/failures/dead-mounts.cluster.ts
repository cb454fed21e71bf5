/** Verifies that a mount or a log receiver that does not respond holds only the containers that use it. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong, programs, run, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { mountPausable } from "../lib/pausable-mount.ts";

let node: LoneNode;
beforeAll(async () => {
  node = await LoneNode.create("dead-mounts");
  await node.start();
  await node.loadBusybox();
  await node.init();
});
afterAll(async () => {
  await node?.destroy();
});

function createService(name: string, replicas: number, ...flags: string[]): Promise<string> {
  return node.docker(
    ...["service", "create", "-d", "--no-resolve-image", "--stop-signal", "KILL", "--name", name],
    ...["--replicas", String(replicas), ...flags, "busybox", "sleep", "9999"],
  );
}

async function allWaitFor(service: string, count: number, reason: string): Promise<void> {
  await until(`${count} tasks of ${service} to report "${reason}"`, async () => {
    const tasks = await node.tasks(service);
    const waiting = tasks.filter(({ Status }) => Status.Err?.includes(reason));
    if (waiting.length === count) return true;
    throw new Error(JSON.stringify(tasks.map(({ Status }) => Status)));
  });
}

async function removeService(name: string): Promise<void> {
  await node.docker("service", "rm", name);
  await until(`the containers of ${name} to be removed`, async () => {
    return !(await node.containerNames()).some((one) => one.startsWith(`${name}.`)) || null;
  });
}

async function expectNodeToWork(): Promise<void> {
  expect(await node.docker("run", "--rm", "busybox", "echo", "hello")).toBe("hello");
  expect(await node.docker("node", "ls", "--format", "{{.Status}}")).toBe("Ready");
  await createService("other", 3);
  await node.converged("other", 3);
  await removeService("other");
}

/** Returns the names of the node's threads that wait for a FUSE file system. */
async function blockedThreads(): Promise<readonly string[]> {
  const lines = (await node.inside("ps", "-eLo", "wchan:40,args")).split("\n");
  const blocked = lines.filter((line) =>
    /^(request_wait_answer|__fuse|fuse_(?!dev)|d_alloc_par)/.test(line),
  );
  return blocked.map((line) => line.split(/\s+/)[1] ?? "");
}

test("a dead mount holds only its users, which say so and continue when it returns", async () => {
  const nas = await mountPausable(node, "/run/nas");
  await node.inside("ln", "-s", "/run/nas/linked", "/run/link");
  await node.docker(
    "run",
    "-d",
    "--name",
    "user",
    "-v",
    "/run/nas/a:/m",
    "busybox",
    "sleep",
    "999",
  );
  await node.docker("create", "--name", "stopped", "-v", "/run/nas/a:/m", "busybox", "true");
  const device = ["-o", "type=none", "-o", "o=bind", "-o", "device=/run/nas/volume"];
  await node.docker("volume", "create", ...device, "remote");
  await node.docker("run", "-d", "--name", "holder", "-v", "remote:/m", "busybox", "sleep", "999");
  await nas.pause();

  await createService("media", 40, "--mount", "type=bind,src=/run/nas/media,dst=/m");
  await createService("linked", 1, "--mount", "type=bind,src=/run/link,dst=/m");
  await createService("volume", 2, "--mount", "src=remote,dst=/m");
  const commands = [
    ["run", "--rm", "-v", "/run/nas/b:/m", "busybox", "true"],
    ["run", "--rm", "--mount", "type=bind,src=/run/link,dst=/m", "busybox", "true"],
    ["run", "--rm", "-v", "remote:/m", "busybox", "true"],
    ["run", "--rm", "--device", "/run/nas/disk", "busybox", "true"],
    [
      "run",
      "--rm",
      "--log-driver=syslog",
      "--log-opt=syslog-address=unix:///run/nas/log",
      "busybox",
      "true",
    ],
    ["cp", "user:/m/file", "-"],
    ["cp", "user:/", "-"],
    ["cp", "stopped:/m/file", "-"],
    ["cp", "/etc/hostname", "user:/m/file"],
  ];
  const outcomes = Promise.all(commands.map((args) => node.dockerRun(...args)));
  await allWaitFor("media", 40, "waiting for /run/nas/media");
  await allWaitFor("linked", 1, "waiting for /run/link");
  await allWaitFor("volume", 2, "waiting for ");
  await expectNodeToWork();

  for (const [index, { code, err }] of (await outcomes).entries()) {
    expect([code === 0, err], commands[index]?.join(" ")).toEqual([
      false,
      expect.stringMatching(/waiting for \S+: the fuse file system at \S+ is not responding/),
    ]);
  }
  const { Volumes } = await node.get<{ Volumes: { UsageData: object }[] }>("/system/df");
  expect(Volumes[0]?.UsageData).toMatchObject({ Size: -1 });
  const warnings = () => node.docker("info", "-f", "{{.Warnings}}");
  // The managers' record of the node has the condition too.
  const status = () => node.docker("node", "inspect", "-f", "{{.Status.Message}}", "self");
  const condition = /dead-mount: .* not responding; it is the fuse file system at \/run\/nas/;
  await until("the condition to begin", async () => {
    const message = await status();
    if (condition.test(message)) return true;
    throw new Error(`the status is "${message}"`);
  });
  expect(await warnings()).toMatch(condition);
  expect(new Set(await blockedThreads())).toEqual(new Set(["shoal-files"]));
  expect((await blockedThreads()).length).toBeLessThanOrEqual(4);
  await until("the verdict to name the mount", async () => {
    const env = { DOCKER_HOST: `unix://${node.socket}` };
    const { out } = await run(join(programs, "shoal"), ["service", "explain", "media"], { env });
    return /media: waiting.*the fuse file system at \/run\/nas is not/s.test(out) || null;
  });

  await removeService("media");
  await nas.resume();
  await Promise.all([node.converged("linked", 1), node.converged("volume", 2)]);
  await until("the condition to end", async () => (await status()) === "" || null);
  expect(await warnings()).not.toContain("is not responding");

  // Containers can be removed, and their volumes unmounted, without the file system.
  await nas.pause();
  await Promise.all([removeService("linked"), removeService("volume")]);
  await node.docker("rm", "-f", "user", "stopped", "holder");
  await node.docker("volume", "rm", "remote");
  await nas.resume();
});

test("containers that are blocked in a mount do not hold the node or a restart of its daemon", async () => {
  const nas = await mountPausable(node, "/run/files");
  const device = ["-o", "type=none", "-o", "o=bind", "-o", "device=/run/files/volume"];
  await node.docker("volume", "create", ...device, "files");
  const check = ["--health-cmd", "ls /m", "--health-interval=100ms", "--health-timeout=200ms"];
  const script = "while ls /m; do sleep 0.1; done";
  await node.docker(
    "run",
    "-d",
    "--name",
    "stuck",
    "-v",
    "files:/m",
    ...check,
    "busybox",
    "sh",
    "-c",
    script,
  );
  await nas.pause();
  await node.healthIs("stuck", (health) =>
    /"unhealthy".*previous check is blocked/.test(JSON.stringify(health)),
  );
  await createService("late", 1, "--mount", "src=files,dst=/m");
  await allWaitFor("late", 1, "waiting for volume files");
  await until("the condition to name the host's mount instead of the volume's", async () => {
    const warnings = String((await node.get<{ Warnings: string[] }>("/info")).Warnings);
    if (warnings.includes("the fuse file system at /run/files")) return true;
    throw new Error(warnings);
  });

  await node.stop();
  await node.start();
  expect(await node.docker("ps", "--format", "{{.Names}}")).toBe("stuck");
  await expectNodeToWork();
  await nas.resume();
  await node.converged("late", 1);
  await removeService("late");
  await node.docker("rm", "-f", "stuck");
});

test("tasks wait for a mount that never answers, and while it is disconnected", async () => {
  const script = `mkdir -p /run/gone/media; exec 7<>/dev/fuse
    mount -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0 nas /run/gone; echo ready; read _`;
  const server = spawn("nsenter", node.enter("sh", "-c", script));
  await once(server.stdout, "data");
  await createService("gone", 4, "--mount", "type=bind,src=/run/gone/media,dst=/m");
  await allWaitFor("gone", 4, "waiting for /run/gone/media: its file system has not responded");
  server.stdin.end();
  await allWaitFor("gone", 4, "its file system is disconnected (ENOTCONN); mount it again");
  await node.inside("umount", "-cl", "/run/gone");
  await node.converged("gone", 4);
  await removeService("gone");
});

test.runIf(isLong)(
  "the condition of a dead mount lasts while its blocked helper is replaced",
  async () => {
    const nas = await mountPausable(node, "/run/slow");
    await nas.pause();
    await createService("patient", 1, "--mount", "type=bind,src=/run/slow/a,dst=/m");
    const isReported = async () => {
      return (await node.docker("info", "-f", "{{.Warnings}}")).includes("system at /run/slow");
    };
    await until("the condition to begin", async () => (await isReported()) || null);
    // A blocked helper is replaced after a minute.
    const endsAt = Date.now() + 100_000;
    let gaps = 0;
    const observe = async () => {
      if (!(await isReported())) gaps++;
      return Date.now() > endsAt || null;
    };
    await until("the observation to end", observe, 120_000);
    expect(gaps).toBe(0);
    await nas.resume();
    await node.converged("patient", 1);
    await removeService("patient");
  },
  200_000,
);

test.runIf(isLong)("a log receiver that accepts no connections holds only its tasks", async () => {
  const listen = `require("net").createServer().listen({ path: "/run/log.sock", backlog: 1 }, () => {
    console.log("ready");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });`;
  await once(spawn("nsenter", node.enter(process.execPath, "-e", listen)).stdout, "data");
  const log = ["--log-driver=syslog", "--log-opt=syslog-address=unix:///run/log.sock"];
  await createService("logger", 40, ...log);
  await until("tasks to wait for the receiver", async () => {
    const errors = (await node.tasks("logger")).map(({ Status }) => Status.Err);
    return (
      errors.filter((text) => text === "waiting for the log receiver /run/log.sock").length > 20 ||
      null
    );
  });
  await expectNodeToWork();
  await removeService("logger");
  const { err } = await node.dockerRun("run", "--rm", ...log, "busybox", "true");
  expect(err).toContain("dial unix /run/log.sock: connect: resource temporarily unavailable");
});

test.runIf(isLong)(
  "tasks wait for a volume whose mount call hangs, and continue afterwards",
  async () => {
    const nas = await mountPausable(node, "/run/server");
    await nas.pause();
    // The kernel looks these directories up during the mount, as it would contact an NFS server.
    const options = ["type=overlay", "device=overlay", "o=lowerdir=/run/server/a:/run/server/b"];
    await node.docker("volume", "create", ...options.flatMap((option) => ["-o", option]), "slow");
    await createService("slow", 40, "--mount", "src=slow,dst=/m,volume-nocopy");
    await allWaitFor("slow", 40, "waiting for volume slow");
    await expectNodeToWork();
    const { err } = await node.dockerRun("run", "--rm", "-v", "slow:/m", "busybox", "true");
    expect(err).toContain(
      "waiting for volume slow: the overlay file system overlay is not responding",
    );
    expect((await blockedThreads()).length).toBeLessThanOrEqual(4);
    await node.docker("service", "scale", "-d", "slow=2");
    await nas.resume();
    await node.converged("slow", 2);
    await removeService("slow");
  },
);

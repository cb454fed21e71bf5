/** Verifies that health checks, shells, addresses and runs of jobs leave nothing behind when they end. */
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
beforeAll(async () => {
  node = await LoneNode.create("leftovers");
  await node.start();
  await node.loadBusybox();
  await node.init();
});
afterAll(async () => {
  await node?.destroy();
});

/** Lists the commands of a container's processes, including zombies, without init and `ps`. */
async function processesOf(container: string): Promise<readonly string[]> {
  const lines = (await node.docker("exec", container, "ps", "-o", "args")).split("\n");
  return lines.slice(2).filter((line) => !line.includes("ps -o"));
}

async function untilOnlyInitRuns(container: string): Promise<void> {
  await until(`${container} to have only its init`, async () => {
    const others = await processesOf(container);
    if (others.length > 0) throw new Error(others.join(", "));
    return true;
  });
}

test.each([
  ["times out", "sleep 100 | cat", -1],
  [
    "times out in nested shells",
    "sh -c 'sh -c \"sleep 100; true\"; true' & trap '' TERM; wait",
    -1,
  ],
  ["succeeds", "sleep 100 & true", 0],
  ["fails", "(sleep 100 &); exit 3", 3],
])("a health check that %s leaves no process", async (_what, command, exitCode) => {
  // After five checks, only a short command runs.
  const check = `echo >>/tmp/runs; [ $(wc -l </tmp/runs) -gt 5 ] && exit 0; ${command}`;
  const timing = ["--health-timeout", "300ms", "--health-interval", "200ms"];
  const id = await node.docker(
    "run",
    "-d",
    "--health-cmd",
    check,
    ...timing,
    "busybox",
    "sleep",
    "999",
  );
  await node.healthIs(id, ({ Log }) => Log.some(({ ExitCode }) => ExitCode === exitCode));
  await untilOnlyInitRuns(id);
  await node.docker("rm", "-f", id);
});

async function openShell(container: string, query: string): Promise<Duplex> {
  const exec = { Cmd: ["sh"], Tty: true, AttachStdin: true, AttachStdout: true };
  const { Id } = JSON.parse((await node.call("POST", `/containers/${container}/exec`, exec)).text);
  const headers = { connection: "Upgrade", upgrade: "tcp", "content-type": "application/json" };
  const path = `/exec/${Id}/start${query}`;
  const start = request({ socketPath: node.socket, method: "POST", path, headers });
  const [, socket] = await once(start.end('{"Tty":true}'), "upgrade");
  return socket.resume();
}

test("a shell of the dashboard ends with its connection, and that of docker exec does not", async () => {
  const id = await node.docker("run", "-d", "busybox", "sleep", "999");
  const untilRunning = (command: string) =>
    until(command, async () => (await processesOf(id)).includes(command) || null);
  for (const script of ["sleep 100 & sleep 200 | cat", "trap '' HUP; sleep 100 & sleep 200"]) {
    const shell = await openShell(id, "?hangUp=true");
    shell.write(`${script}\n`);
    await untilRunning("sleep 200");
    shell.destroy();
    await untilOnlyInitRuns(id);
  }
  const shell = await openShell(id, "");
  shell.write("sleep 1; sleep 300\n");
  await untilRunning("sh");
  shell.destroy();
  await untilRunning("sleep 300");
  await node.docker("rm", "-f", id);
});

test.each([
  ["IPv4", ["--subnet", "172.30.0.0/24"], "172.30.0.3"],
  ["IPv6", ["--ipv6", "--subnet", "fd00:30::/64"], "fd00:30::3"],
])(
  "a container does not inherit the %s connections of its address",
  async (_family, subnet, peer) => {
    const ping = async (...options: string[]) => {
      await node.docker("network", "create", ...subnet, ...options, "n1");
      for (const name of ["aa", "bb"]) {
        await node.docker(
          "run",
          "-d",
          "--name",
          name,
          "--network",
          "n1",
          "busybox",
          "sleep",
          "999",
        );
      }
      const { code } = await node.dockerRun("exec", "aa", "ping", "-c1", "-W1", peer);
      await node.docker("rm", "-f", "aa", "bb");
      await node.docker("network", "rm", "n1");
      return code;
    };
    expect(await ping()).toBe(0);
    expect(await ping("-o", "com.docker.network.bridge.enable_icc=false")).toBe(1);
  },
);

/** Counts the tracked connections in a process's network namespace that contain `text`. */
async function countFlows(pid: string, text: string): Promise<number> {
  const flows = (await node.inside("cat", `/proc/${pid}/net/nf_conntrack`)).split("\n");
  return flows.filter((flow) => flow.includes(text)).length;
}

test("a new container deletes the flows to and from its address, and no others", async () => {
  await node.docker("network", "create", "--subnet", "172.31.0.0/24", "n2");
  const run = (...flags: string[]) =>
    node.docker("run", "-d", "--network", "n2", ...flags, "busybox", "sleep", "999");
  const first = await run("--ip", "172.31.0.10", "-p", "5300:53/udp");
  const other = await run("--ip", "172.31.0.11");
  for (const id of [first, other]) await node.docker("exec", id, "ping", "-c1", node.address);
  await node.inside(
    "bash",
    "-c",
    `echo >/dev/udp/${node.address}/5300; echo >/dev/udp/172.31.0.10/9`,
  );
  const count = () =>
    Promise.all(["10", "11"].map((host) => countFlows("self", `=172.31.0.${host} `)));
  expect(await count()).toEqual([3, 1]);
  await node.docker("rm", "-f", first);
  const second = await run("--ip", "172.31.0.10");
  expect(await count()).toEqual([0, 1]);
  await node.docker("rm", "-f", second, other);
});

test("a protected task forgets its flows to a client that is gone", async () => {
  await node.docker("network", "create", "-d", "overlay", "back");
  const create = (name: string, ...flags: string[]) =>
    node.docker(
      ...["service", "create", "-d", "--no-resolve-image", "--stop-signal", "KILL"],
      ...["--network", "back", "--name", name, ...flags, "busybox", "sleep", "999"],
    );
  await create("client");
  await create("server", "--label", "shoal.allow-from=client");
  await Promise.all([node.converged("client", 1), node.converged("server", 1)]);
  const server = await node.docker("ps", "-qf", "name=server");
  const pid = await node.docker("inspect", "-f", "{{.State.Pid}}", server);
  await node.docker("exec", server, "ping", "-c1", "tasks.client");
  expect(await countFlows(pid, "icmp")).toBe(1);
  await node.docker("service", "rm", "client");
  // The kernel would keep the flow for 30 seconds.
  await until(
    "the flow to be deleted",
    async () => (await countFlows(pid, "icmp")) === 0 || null,
    15_000,
  );
  await node.docker("service", "rm", "server");
});

test("without free process IDs, the error names the limit and --rm removes the container", async () => {
  const root = existsSync("/sys/fs/cgroup/pids") ? "/sys/fs/cgroup/pids" : "/sys/fs/cgroup";
  // The node removes this cgroup when it is destroyed.
  const cgroup = join(root, node.cgroupParent, "daemon");
  await node.docker("run", "--rm", "busybox", "true");
  mkdirSync(cgroup);
  const { pid } = JSON.parse(readFileSync(join(node.dataRoot, "lock"), "utf8"));
  const pids = `${pid} $(pgrep -x shoal-core) $(pgrep -x shoal-zygote)`;
  await node.inside("sh", "-c", `for pid in ${pids}; do echo $pid >${cgroup}/cgroup.procs; done`);
  writeFileSync(join(cgroup, "pids.max"), "1");
  const { code, err } = await node.dockerRun("run", "--rm", "--name", "none", "busybox", "true");
  const remaining = await node.docker("ps", "-aq", "--filter", "name=none");
  writeFileSync(join(cgroup, "pids.max"), "max");
  expect(err).toMatch(
    /no new process can be created, because \d+ process IDs are in use and \S+\/daemon\/pids.max allows 1; stop containers/,
  );
  expect([code, remaining]).toEqual([125, ""]);
  expect(await node.docker("run", "--rm", "busybox", "echo", "again")).toBe("again");
});

function createJob(name: string, ...labels: string[]): Promise<string> {
  return node.docker(
    ...["service", "create", "-d", "--no-resolve-image", "--name", name, "--stop-signal", "KILL"],
    ...["--mode", "replicated-job", ...labels.flatMap((label) => ["--label", label])],
    ...["busybox", "sleep", "9999"],
  );
}

function untilState(name: string, state: string, timeoutMs: number) {
  return until(
    `${name} to be ${state}`,
    async () => {
      const { ID } = await node.get<{ ID: string }>(`/services/${name}`);
      const { text } = await node.call("GET", "/shoal/v1/services/health", undefined, {
        raw: true,
      });
      const all: { ID: string; State: string; Summary: string }[] = JSON.parse(text);
      return all.find((health) => health.ID === ID && health.State === state) ?? null;
    },
    timeoutMs,
  );
}

test("a job's labels are checked, and its timeout ends its container", async () => {
  await createJob("daily", "shoal.schedule=@daily");
  await untilState("daily", "scheduled", 10_000);
  await expect(createJob("never", "shoal.schedule=0 0 30 2 *")).rejects.toThrow("never occurs");
  await createJob("limited", "shoal.job.timeout=2s");
  const { Summary } = await untilState("limited", "failed", 10_000);
  expect(Summary).toBe("the run was stopped because it exceeded shoal.job.timeout=2s");
  await until("the task to stop", async () => {
    const states = (await node.tasks("limited")).map(({ Status }) => Status.State);
    return states.join() === "shutdown" || null;
  });
  expect(await node.docker("service", "ps", "--no-trunc", "limited")).toContain(
    "exceeded shoal.job.timeout",
  );
  await node.docker("service", "rm", "daily", "limited");
});

test.runIf(isLong)(
  "a scheduled job that hangs reports the runs that it skips",
  { timeout: 150_000 },
  async () => {
    await createJob("hung", "shoal.schedule=* * * * *");
    expect(await untilState("hung", "overdue", 130_000)).toMatchObject({
      Summary: "0 of 1 tasks completed; 1 scheduled run was skipped because this run has not ended",
      SkippedRuns: 1,
    });
    await node.docker("service", "update", "-d", "--force", "hung");
    await untilState("hung", "running", 10_000);
  },
);

/**
 * Benchmarks the overlay network with interleaved comparisons: containers against their hosts, a
 * virtual IP against its task, and 200 backends against 2. Also checks whether connections are lost
 * while a service changes under load.
 */
import { loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { checkout, must, until } from "../../cluster-tests/lib/command.ts";
import { bridge } from "./bridge.ts";
import { type Load, LoadedSwarm, outside, port, traffic } from "./cluster.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "5" },
    only: { type: "string", default: "bridge,speed,changes" },
  },
});
const rounds = Number(values.rounds);
const only = values.only.split(",");
/** The duration of one measurement, in seconds. */
const seconds = "2";
/** The number of concurrent connections per client. */
const threads = "16";
/**
 * The number of new connections per second while services change, from inside and outside the
 * cluster.
 */
const rate = 2_000;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

function median(numbers: readonly number[]): number {
  return [...numbers].sort((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? Number.NaN;
}

/**
 * Returns the throughput in Gbit/s between two namespaces over the kernel's VXLAN, without Shoal.
 */
async function kernelVxlan(): Promise<number> {
  const script = join(checkout, "bench/overlay/kernel-vxlan.sh");
  return Number(await must(script, [traffic, seconds]));
}

async function speed(): Promise<void> {
  const loaded = await LoadedSwarm.create("overlay", 1, 1);
  const { swarm, manager } = loaded;
  const [worker = ""] = swarm.workers;
  try {
    await swarm.docker(
      manager,
      "network",
      "create",
      "-d",
      "overlay",
      "--subnet",
      "10.99.0.0/22",
      "load",
    );
    const on = (machine: string) => [
      "--network",
      "load",
      "--constraint",
      `node.hostname==${machine}`,
    ];
    await loaded.service("client", on(manager), "sleep", "1d");
    // The task behind the virtual IP gets no direct connections. The client's TCP timestamps differ
    // for each destination, so the task would reject SYNs that reuse a port in TIME_WAIT.
    for (const name of ["direct", "one"]) {
      await loaded.service(name, on(worker), "traffic", "serve", String(port));
    }
    await loaded.service(
      "two",
      [...on(worker), "--replicas", "2"],
      "traffic",
      "serve",
      String(port),
    );
    await loaded.service(
      "many",
      ["--network", "load", "--replicas", "200"],
      "traffic",
      "serve",
      String(port),
    );
    const [task] = await swarm.converged(manager, "direct", 1);
    await swarm.converged(manager, "one", 1);
    await swarm.converged(manager, "client", 1);
    await swarm.converged(manager, "two", 2);
    await swarm.converged(manager, "many", 200, { timeoutMs: 120_000 });
    const direct = task?.NetworksAttachments?.[0]?.Addresses[0]?.replace(/\/.*/, "") ?? "";
    const host = await swarm.machine("ip", worker);
    const [one, two, many] = await Promise.all(
      ["one", "two", "many"].map((name) => loaded.virtualAddress(name, "load")),
    );
    const server = loaded.onMachine(worker, "serve", String(port));
    server.catch(() => {});
    await until("the worker's own server", () =>
      loaded.onMachine(manager, "stream", `${host}:${port}`, "0"),
    );
    const stream = async (to: string) =>
      Number(await loaded.inTask(manager, "client", "stream", `${to}:${port}`, seconds));
    const connections = async (to: string | undefined) =>
      (
        JSON.parse(
          await loaded.inTask(manager, "client", "connect", seconds, threads, "0", `${to}:${port}`),
        ) as Load
      ).perSecond;
    const measures: readonly (readonly [string, () => Promise<number>])[] = [
      [
        "Gbit/s host to host",
        async () => Number(await loaded.onMachine(manager, "stream", `${host}:${port}`, seconds)),
      ],
      ["Gbit/s container to container", () => stream(direct)],
      ["Gbit/s through a virtual address", () => stream(one ?? "")],
      ["connections/s to the task", () => connections(direct)],
      ["connections/s through a virtual address", () => connections(one)],
      ["connections/s, 2 backends", () => connections(two)],
      ["connections/s, 200 backends", () => connections(many)],
      ["Gbit/s through the kernel's VXLAN alone", kernelVxlan],
    ];
    const results = measures.map(() => [] as number[]);
    for (let round = 0; round < rounds; round++) {
      for (const [index, [, measure]] of measures.entries()) results[index]?.push(await measure());
      say(`round ${round + 1} done, load ${loadavg()[0]?.toFixed(2)}`);
    }
    const medians = results.map(median);
    say("");
    for (const [index, [name]] of measures.entries()) {
      say(`${name.padEnd(44)} ${medians[index]?.toFixed(2).padStart(10)}`);
    }
    const ratio = (name: string, above: number, below: number, bar: number) => {
      const value = median(
        (results[above] ?? []).map((one, round) => one / (results[below]?.[round] ?? Number.NaN)),
      );
      say(
        `${name.padEnd(44)} ${value.toFixed(2).padStart(10)}   at least ${bar}: ${value >= bar ? "met" : "NOT met"}`,
      );
    };
    say("");
    ratio("container to container, of the kernel's VXLAN", 1, 7, 0.95);
    ratio("virtual address, of direct throughput", 2, 1, 0.95);
    ratio("virtual address, of direct new connections", 4, 3, 0.9);
    ratio("200 backends, of 2", 6, 5, 0.93);
  } finally {
    await swarm.destroy();
  }
}

/**
 * Updates, scales and drains while one client inside the cluster and one outside connect
 * continuously.
 */
async function changes(): Promise<void> {
  const loaded = await LoadedSwarm.create("changes", 3, 2);
  const { swarm, manager } = loaded;
  const [, drained = ""] = swarm.workers;
  const docker = (...args: string[]) => swarm.docker(manager, ...args);
  try {
    await docker("network", "create", "-d", "overlay", "load");
    await loaded.service(
      "client",
      ["--network", "load", "--constraint", `node.hostname==${manager}`],
      "sleep",
      "1d",
    );
    const published = [
      "--publish",
      `${port}:${port}`,
      "--update-monitor",
      "500ms",
      "--update-parallelism",
      "2",
    ];
    await loaded.service(
      "web",
      ["--network", "load", "--replicas", "8", ...published],
      "traffic",
      "serve",
      String(port),
    );
    await swarm.converged(manager, "client", 1);
    await swarm.converged(manager, "web", 8);
    const address = await loaded.virtualAddress("web", "load");
    const nodes = [...(await swarm.addresses()).values()];
    const updated = async (...flags: string[]) => {
      await docker("service", "update", "--detach", "--no-resolve-image", ...flags, "web");
      await until(
        "the update to complete",
        async () => {
          const { UpdateStatus } = await swarm.api<{ UpdateStatus?: { State: string } }>(
            manager,
            "/services/web",
          );
          return UpdateStatus?.State === "completed" ? true : null;
        },
        60_000,
      );
    };
    const steps: readonly (readonly [string, () => Promise<unknown>])[] = [
      [
        "update, start-first",
        () => updated("--update-order", "start-first", "--env-add", "RELEASE=2"),
      ],
      [
        "update, stop-first",
        () => updated("--update-order", "stop-first", "--env-add", "RELEASE=3"),
      ],
      [
        "scale from 8 to 3",
        async () => {
          await docker("service", "scale", "--detach", "web=3");
          await swarm.converged(manager, "web", 3);
        },
      ],
      [
        "scale from 3 to 8",
        async () => {
          await docker("service", "scale", "--detach", "web=8");
          await swarm.converged(manager, "web", 8);
        },
      ],
      [
        "drain of a node",
        async () => {
          await docker("node", "update", "--availability", "drain", drained);
          await swarm.converged(manager, "web", 8, { notOn: [drained] });
        },
      ],
    ];
    const half = String(rate / 2);
    const all = ["60", threads, half];
    const inside = loaded.inTask(manager, "client", "connect", ...all, `${address}:${port}`);
    const around = outside("connect", ...all, ...nodes.map((node) => `${node}:${port}`));
    for (const [what, change] of steps) {
      const started = Date.now();
      await change();
      say(`${what}: ${((Date.now() - started) / 1000).toFixed(1)} s`);
    }
    const loads = {
      "virtual address": JSON.parse(await inside) as Load,
      "published port of each node": await around,
    };
    for (const [way, load] of Object.entries(loads)) {
      say(
        `${way}: ${load.answered} answered (${load.perSecond.toFixed(0)}/s), ${load.failed} failed, slowest ${load.slowestMs} ms${load.firstFailure === null ? "" : `; first: ${load.firstFailure}`}`,
      );
      if (load.failed > 0) process.exitCode = 1;
    }
  } finally {
    await swarm.destroy();
  }
}

say(`load ${loadavg()[0]?.toFixed(2)}`);
if (only.includes("bridge")) await bridge({ rounds, seconds, threads });
if (only.includes("speed")) await speed();
if (only.includes("changes")) await changes();

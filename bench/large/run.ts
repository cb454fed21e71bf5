/**
 * Measures what each operation costs a leader in a swarm of a given size. Runs at two sizes show
 * what grows faster than the swarm.
 */
// The certificate library needs this polyfill before it is loaded.
import "reflect-metadata";
import { mkdtemp, readdir, rm, stat } from "node:fs/promises";
import { loadavg } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { runMain } from "../../cluster-tests/lib/run-main.ts";
import { findTroubles } from "../../src/features/alerts/detection/find-troubles.ts";
import { healthyLeader } from "../../src/features/alerts/detection/node-troubles.ts";
import { findImageNeeds } from "../../src/image/collection/image-needs.ts";
import { systemClock as clock } from "../../src/io/host/system-clock.ts";
import { present } from "../../src/lib/assert.ts";
import type { Steps } from "../../src/lib/steps.ts";
import { runInSlices } from "../../src/lib/time-slices.ts";
import { lookUp, requireCluster } from "../../src/manager/common/lookup.ts";
import { updateService } from "../../src/manager/control/services.ts";
import { findTaskByContainer } from "../../src/manager/control/task-containers.ts";
import { countTasksInSteps } from "../../src/manager/control/task-counts.ts";
import { managerFamilies, TaskRecorder } from "../../src/metrics/swarm.ts";
import { updateRow } from "../../src/store/actions.ts";
import { readPinned } from "../../src/store/pinned-reads.ts";
import { countRowReads } from "../../src/store/testing/row-reads.ts";
import type { View } from "../../src/store/types.ts";
import { traffic } from "./agent.ts";
import { LargeSwarm, until } from "./swarm.ts";

const settleSecondsMax = 120;

const { values: flags } = parseArgs({
  options: {
    nodes: { type: "string", default: "1000" },
    tasks: { type: "string", default: "100000" },
    replicas: { type: "string", default: "1000" },
    networks: { type: "boolean", default: false },
    preload: { type: "boolean", default: false },
    followers: { type: "boolean", default: false },
    dir: { type: "string", default: "/var/tmp" },
  },
});

function readCount(name: "nodes" | "tasks" | "replicas"): number {
  if (/^[1-9]\d*$/.test(flags[name])) return Number(flags[name]);
  throw new Error(`--${name} is "${flags[name]}": it must be a whole number above 0`);
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function printRow(name: string, ...cells: readonly (string | number)[]): void {
  const texts = cells.map((cell) => (typeof cell === "number" ? Math.round(cell) : cell));
  print(name.padEnd(34) + texts.map((text) => String(text).padStart(12)).join(""));
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** A pause is the lesser of its wall time and CPU time, so that other processes do not lengthen it. */
async function measure(name: string, work: () => unknown): Promise<void> {
  const read = () => ({ wallMs: performance.now(), cpuMs: cpuMs(), bytes: traffic.sentBytes });
  const start = read();
  let last = start;
  let pauseMs = 0;
  const sample = (): void => {
    const now = read();
    pauseMs = Math.max(pauseMs, Math.min(now.wallMs - last.wallMs, now.cpuMs - last.cpuMs));
    last = now;
  };
  const timer = setInterval(sample, 5);
  const rows = await countRowReads(work).finally(() => clearInterval(timer));
  sample();
  const sentKb = (last.bytes - start.bytes) / 1000;
  printRow(name, last.wallMs - start.wallMs, last.cpuMs - start.cpuMs, pauseMs, rows, sentKb);
}

/** Returns the bytes that remain after a garbage collection, once no snapshot is being taken. */
async function measureMemory(): Promise<{ heap: number; buffers: number; rss: number }> {
  for (let calmSeconds = 0, second = 0; calmSeconds < 3 && second < settleSecondsMax; second++) {
    const before = performance.eventLoopUtilization();
    await sleep(1_000);
    calmSeconds = performance.eventLoopUtilization(before).utilization < 0.5 ? calmSeconds + 1 : 0;
  }
  for (let round = 0; round < 2; round++) {
    present(globalThis.gc, "the flag --expose-gc")();
    await sleep(500);
  }
  const { heapUsed, arrayBuffers, rss } = process.memoryUsage();
  return { heap: heapUsed, buffers: arrayBuffers, rss };
}

async function measureChanges(swarm: LargeSwarm): Promise<void> {
  await measure("10 s at rest", () => sleep(10_000));
  await measure("one node joins", () => swarm.join(1));
  await measure("a service of 10 tasks starts", () =>
    swarm.startTasks(10, () => swarm.createService("small", 10, flags.networks)),
  );
  await measure("it is updated, one task at a time", () =>
    swarm.startTasks(10, () => {
      const { id, meta, spec } = lookUp(swarm.view, "services", "small");
      const next = { ...spec, task: { ...spec.task, forceUpdate: 1 } };
      return swarm.write(updateService(swarm.view, id, meta.version, next, clock.now()).group);
    }),
  );
  const { id } = lookUp(swarm.view, "services", "service-0");
  const task = present([...swarm.view.table("tasks").by("service", id)][0], "a task");
  const agent = present(
    swarm.agents.find(({ nodeId }) => nodeId === task.nodeId),
    "the task's agent",
  );
  await measure("one task fails and is replaced", () =>
    swarm.startTasks(1, () => agent.report([task.id], "failed")),
  );
  const lost = [...swarm.view.table("tasks").by("node", agent.nodeId)].filter(
    ({ desired }) => desired === "running",
  );
  await measure(`a node with ${lost.length} tasks fails`, () =>
    swarm.startTasks(lost.length, async () => {
      agent.losePower();
      await until("the node to be down", () => swarm.counts.downs > 0);
    }),
  );
  swarm.agents.splice(swarm.agents.indexOf(agent), 1);
}

/** Periodic work runs twice, because the first run fills caches. */
async function measureReads({ manager: { store, raft } }: LargeSwarm): Promise<void> {
  const now = clock.now();
  const read = (steps: (view: View) => Steps<unknown>) => () =>
    runInSlices(readPinned(store, steps));
  const facts = { raft: raft.status(), isLeader: true, isFrozen: false, proposals: raft.latency };
  const serviceIds = [...store.view().table("services").all()].map(({ id }) => id);
  const reads = {
    "alert rules": read((view) => findTroubles(view, healthyLeader, now)),
    metrics: read((view) => managerFamilies({ ...facts, view, now }, new TaskRecorder())),
    "service ls": read((view) => countTasksInSteps(view, serviceIds)),
    "one node's image check": () => runInSlices(findImageNeeds(store, new Set(), () => null)),
    "lookup of a container": () => findTaskByContainer(store.view(), "small.1"),
  };
  for (const [name, work] of Object.entries(reads)) {
    await measure(name, work);
    await measure("  again", work);
  }
}

async function takeSnapshot(swarm: LargeSwarm): Promise<void> {
  const change = (spec: { snapshotInterval: number; logEntriesForSlowFollowers: number }) => {
    const cluster = requireCluster(swarm.view);
    return swarm.write([updateRow("clusters", cluster, { spec: { ...cluster.spec, ...spec } })]);
  };
  const { spec } = requireCluster(swarm.view);
  const { index } = swarm.view;
  await change({ snapshotInterval: 1, logEntriesForSlowFollowers: 0 });
  await change(spec);
  await until("the snapshot", () => swarm.manager.raft.status().firstIndex > index);
}

async function run(swarm: LargeSwarm, directory: string): Promise<number> {
  const [nodes, tasks, replicas] = [readCount("nodes"), readCount("tasks"), readCount("replicas")];
  if (flags.preload && flags.networks) throw new Error("--preload creates no networks");
  print(`${nodes} nodes, ${tasks} tasks, load average ${loadavg()[0]?.toFixed(1)}`);
  printRow("", "wall ms", "CPU ms", "pause ms", "rows read", "sent kB");
  await swarm.init();
  await measure("all nodes join", () => swarm.join(nodes - 1));
  const empty = await measureMemory();
  const printMemory = async (): Promise<void> => {
    const { heap, buffers, rss } = await measureMemory();
    const perTask = (bytes: number) => Math.round(bytes / tasks);
    print(
      `  bytes for each task: ${perTask(heap - empty.heap)} of heap, ${perTask(buffers - empty.buffers)} of buffers; RSS ${Math.round(rss / 2 ** 20)} MiB`,
    );
  };
  const restart = async (): Promise<void> => {
    await measure("the manager restarts and leads", () => swarm.open(false));
    await measure("all nodes reconnect", () => swarm.connect(swarm.agents));
  };
  const counts = Array.from({ length: Math.ceil(tasks / replicas) }, (_, number) =>
    Math.min(replicas, tasks - number * replicas),
  );
  if (flags.preload) {
    await swarm.preload(counts);
    await restart();
  } else {
    await measure("all tasks start", () =>
      swarm.startTasks(tasks, async () => {
        for (const [number, count] of counts.entries()) {
          await swarm.createService(`service-${number}`, count, flags.networks);
        }
      }),
    );
  }
  await printMemory();
  const readTerm = () => swarm.manager.raft.status().term;
  let expectedTerm = readTerm();
  if (flags.followers) {
    await measure("two managers join", () => swarm.addFollowers(2));
    await measure("the leader is elected again", () => swarm.leadAgain());
    expectedTerm += 2;
    await measure("all nodes reconnect", () => swarm.connect(swarm.agents));
  }
  await measureChanges(swarm);
  await measureReads(swarm);
  await measure("a snapshot", () => takeSnapshot(swarm));
  const elections = readTerm() - expectedTerm;
  await swarm.stop();
  for (const name of (await readdir(directory)).filter((name) => name.startsWith("snapshot"))) {
    print(`  its size: ${Math.round((await stat(join(directory, name))).size / 1e6)} MB`);
  }
  // The manager alone has no quorum.
  if (!flags.preload && !flags.followers) await restart().then(printMemory);
  print(`peak RSS ${Math.round(process.resourceUsage().maxRSS / 1024)} MiB`);
  print(`nodes wrongly marked down: ${swarm.counts.downs - 1}`);
  if (flags.followers) print(`unplanned elections: ${elections}`);
  return swarm.counts.downs === 1 && elections === 0 ? 0 : 1;
}

runMain("bench large", async () => {
  const directory = await mkdtemp(join(flags.dir, "shoal-bench-large-"));
  const swarm = new LargeSwarm(directory);
  try {
    return await run(swarm, directory);
  } finally {
    await swarm.stop();
    await rm(directory, { recursive: true });
  }
});

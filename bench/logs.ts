/**
 * Compares `shoal logs --grep` with `zgrep` on an archive of 1 GB of logs, and pings the daemon
 * meanwhile. Run it with `script/bench logs`.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { gzipSync } from "node:zlib";
import { must, programs, run } from "../cluster-tests/lib/command.ts";
import { LoneNode } from "../cluster-tests/lib/lone-node.ts";
import { PingWatch } from "../cluster-tests/lib/ping-watch.ts";
import { createRandom } from "../sim/random.ts";
import type { LoggedTask } from "../src/features/logs/model/task-log.ts";

const [taskCount, filesPerTask, fileBytes] = [5, 10, 20_000_000];
const rounds = Number(parseArgs({ options: { rounds: { type: "string" } } }).values.rounds ?? 3);
/** The flags and patterns mean the same to both programs. The last pattern has no plain text. */
const searches = [["timeout|refused"], ["REFUSED", "-i"], ["status=5[0-9]{2} "], ["[a-z]{10}"]];

const random = createRandom(1, "logs");
const startMs = Date.now() - 86_400_000;

/** Returns a file of a web server's log, in which one line in 10,000 reports a failure. */
function createFile(sequence: number): Buffer {
  const records: string[] = [];
  for (let bytes = 0; bytes < fileBytes; bytes += records.at(-1)?.length ?? 0) {
    const result = records.length % 10_000 === 0 ? "502 connection refused" : "200 ok";
    const client = `10.0.${random.between(0, 255)}.${random.between(0, 255)}`;
    const request = `GET /orders/${random.between(1, 1e6)} ${random.between(1, 900)}ms`;
    const ms = startMs + sequence * 3_600_000 + records.length * 10;
    const time = new Date(ms).toISOString().replace("Z", `${random.between(1e5, 1e6 - 1)}Z`);
    const log = `level=info client=${client} ${request} status=${result}\n`;
    records.push(`${JSON.stringify({ log, stream: "stdout", time })}\n`);
  }
  return gzipSync(records.join(""), { level: 4 });
}

async function fillArchive(node: LoneNode): Promise<readonly string[]> {
  const { Swarm } = await node.get<{ Swarm: { NodeID: string; Cluster: { ID: string } } }>("/info");
  const files = Array.from({ length: filesPerTask }, (_, index) => createFile(index));
  const paths: string[] = [];
  for (let slot = 1; slot <= taskCount; slot++) {
    const task: LoggedTask = {
      id: `task${slot}`,
      clusterId: Swarm.Cluster.ID,
      serviceId: "web",
      serviceName: "web",
      stack: "",
      slot,
      nodeId: Swarm.NodeID,
      nodeName: node.name,
      createdAtMs: startMs,
    };
    const directory = join(node.dataRoot, "logs/tasks", task.id);
    await mkdir(directory, { recursive: true });
    await writeFile(join(directory, "task.json"), JSON.stringify(task));
    for (const [index, content] of files.entries()) {
      const path = join(directory, `${index + 1}.log.gz`);
      await writeFile(path, content);
      paths.push(path);
    }
  }
  return paths;
}

async function timeLines(program: string, args: readonly string[]) {
  const startedAt = performance.now();
  const { out, err } = await run(program, args, { timeoutMs: 120_000 });
  process.stderr.write(err);
  return { seconds: (performance.now() - startedAt) / 1000, lines: out.split("\n").length - 1 };
}

const median = (numbers: readonly number[]) =>
  numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? Number.NaN;

const node = await LoneNode.create("benchlogs");
try {
  await node.start();
  await node.init();
  const paths = await fillArchive(node);
  await node.stop();
  await node.start();
  await node.nodesReady(1);
  await must("sync", []);
  const watch = new PingWatch(node);
  for (const [pattern = "", ...flags] of searches) {
    const args = ["-H", `unix://${node.socket}`, "logs", "--grep", pattern, ...flags];
    const [ours, theirs, pings] = [[] as number[], [] as number[], [] as number[]];
    let counts = "";
    for (let round = 0; round < rounds; round++) {
      const watched = await watch.during(() => timeLines(join(programs, "shoal"), args));
      const peer = await timeLines("zgrep", ["-E", ...flags, pattern, ...paths]);
      ours.push(watched.result.seconds);
      theirs.push(peer.seconds);
      pings.push(watched.longestPingMs);
      counts = `${watched.result.lines} and ${peer.lines} lines`;
    }
    const [shoal, zgrep] = [median(ours), median(theirs)];
    const times = `shoal ${shoal.toFixed(2)} s, zgrep ${zgrep.toFixed(2)} s, ratio ${(shoal / zgrep).toFixed(2)}`;
    const ping = `longest ping ${Math.max(...pings).toFixed(0)} ms`;
    process.stdout.write(`${[pattern, ...flags].join(" ")}: ${times}, ${ping}, ${counts}\n`);
  }
  process.stdout.write(`load average ${loadavg()[0]?.toFixed(2)}\n`);
} finally {
  await node.destroy();
}

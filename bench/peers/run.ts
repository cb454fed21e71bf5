/**
 * Takes the measurements of the README: the same work on five nodes of Shoal, of dockerd's swarm mode
 * and of Nomad. All clusters run at once, and take turns in each round.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { must } from "../../cluster-tests/lib/command.ts";
import { dockerArchive } from "../../cluster-tests/lib/images.ts";
import { busyboxTar } from "../../cluster-tests/lib/swarm.ts";
import { engines, median, nodeScript, sweep } from "../peer.ts";
import { type Cluster, image, nodeCount } from "./cluster.ts";
import { listNomadCgroups, listPeerDirectories, removePeerDirectories } from "./host.ts";
import { NomadCluster, nomad } from "./nomad.ts";
import { Round } from "./round.ts";
import { SwarmCluster } from "./swarm.ts";

/** The values of each measurement, with one list for each cluster. */
type Results = Map<string, number[][]>;

const { values: flags } = parseArgs({
  options: { rounds: { type: "string", default: "3" }, tasks: { type: "string", default: "50" } },
});
const rounds = parseCount("rounds", 1);
const tasks = parseCount("tasks", nodeCount);

// A signal ends the current wait, so that the nodes are removed.
const interruption = new AbortController();
for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => interruption.abort());

function parseCount(flag: keyof typeof flags, minimum: number): number {
  const count = Number(flags[flag]);
  if (Number.isInteger(count) && count >= minimum) return count;
  process.stderr.write(`invalid --${flag} "${flags[flag]}": expected ${minimum} or more\n`);
  process.exit(2);
}

function printLine(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function measure(clusters: readonly Cluster[], archive: string): Promise<Results> {
  const { signal } = interruption;
  for (const cluster of clusters) {
    await cluster.form(archive);
    await new Round(cluster, 0, signal).awaitReady();
  }
  const results: Results = new Map();
  for (let round = 0; round < rounds; round += 1) {
    for (const [position, cluster] of clusters.entries()) {
      const measurements = await new Round(cluster, round, signal).measure(tasks);
      for (const [what, value] of Object.entries(measurements)) {
        const values = results.get(what) ?? clusters.map((): number[] => []);
        values[position]?.push(value);
        results.set(what, values);
      }
      printLine(`round ${round + 1} ${cluster.engine.name}: load ${loadavg()[0]?.toFixed(1)}`);
    }
  }
  return results;
}

function printResults(clusters: readonly Cluster[], results: Results): void {
  const printRow = (what: string, cells: readonly string[]) =>
    printLine(what.padEnd(48) + cells.map((cell) => cell.padStart(10)).join(""));
  printRow("medians", [...clusters.map(({ engine }) => engine.name), "ratio"]);
  for (const [what, values] of results) {
    const [ours = Number.NaN, ...peers] = values.map(median);
    const cells = [ours, ...peers, ours / Math.min(...peers)].map((value) => value.toFixed(3));
    printRow(what, cells);
  }
  printLine("The ratio compares Shoal with the better peer.");
}

const [nomadCgroup] = listNomadCgroups();
if (nomadCgroup !== undefined) {
  const advice = "use a host without Nomad, or remove its cgroups if it has stopped";
  process.stderr.write(`the benchmark needs the cgroup ${nomadCgroup}, which exists; ${advice}\n`);
  process.exit(1);
}
const directoriesBefore = listPeerDirectories();
printLine(await must("dockerd", ["--version"]));
printLine((await must("nomad", ["version"])).split("\n")[0] ?? "");
const folder = await mkdtemp("/var/tmp/shoal-bench-");
const clusters = [
  ...engines.map((engine, position) => new SwarmCluster(folder, engine, position)),
  new NomadCluster(folder, nomad, engines.length),
];
const namespaces = String(clusters.length * nodeCount);
try {
  const archive = await dockerArchive(folder, await busyboxTar(folder), image);
  // This fails while another benchmark runs, whose namespaces must then be left alone.
  await nodeScript(folder, nomad, "net-up", namespaces);
  try {
    printResults(clusters, await measure(clusters, archive));
  } finally {
    await Promise.allSettled(
      clusters.flatMap((cluster) => cluster.nodes.map((node) => cluster.powerOff(node))),
    );
    await nodeScript(folder, nomad, "net-down", namespaces);
  }
} finally {
  await rm(folder, { recursive: true, force: true, maxRetries: 10 });
  await sweep();
  await removePeerDirectories(directoriesBefore);
}

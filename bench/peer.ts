/**
 * Runs Shoal and Debian's dockerd on separate nodes. Each node has namespaces, a socket and a
 * cgroup that are removed when the benchmark ends (swarm-node.sh).
 */
import { join } from "node:path";
import { checkout, must, run } from "../cluster-tests/lib/command.ts";

export interface Engine {
  readonly name: string;
  /** A shell command that starts the engine on $DIR/docker.sock. $N is the node's name. */
  readonly command: string;
}

/** Returns the engine definition for the built checkout in `folder`. */
export function shoalIn(folder: string, name: string): Engine {
  return {
    name,
    command: `exec ${join(folder, "bin/shoald")} --data-root $DIR/data --exec-root /run/shoal -H unix://$DIR/docker.sock --cgroup-parent /shbench/$N --node-name $N`,
  };
}

export const dockerdCommand =
  "dockerd --data-root $DIR/data --exec-root /run/docker --pidfile /run/docker.pid -H unix://$DIR/docker.sock --storage-driver overlay2 --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /shbench/$N";

export const engines: readonly Engine[] = [
  shoalIn(checkout, "shoal"),
  { name: "dockerd", command: `exec ${dockerdCommand}` },
];

/** Runs one swarm-node.sh command. The nodes' files are in `folder`. */
export async function nodeScript(
  folder: string,
  engine: Engine,
  ...args: readonly string[]
): Promise<void> {
  const env = { BENCH_DIR: folder, ENGINE: engine.command };
  await must("bash", [join(checkout, "bench/swarm-node.sh"), ...args], { env, timeoutMs: 90_000 });
}

export function socketOf(folder: string, node: string): string {
  return join(folder, "nodes", node, "docker.sock");
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN;
}

/** Formats Shoal's result, the other engine's result and their ratio as a table row. */
export function compared(what: string, ours: number, theirs: number): string {
  const show = (value: number) => (Number.isNaN(value) ? "-" : value.toFixed(3)).padStart(9);
  return `${what.padEnd(48)} ${show(ours)} ${show(theirs)} ${show(ours / theirs)}\n`;
}

export function heading(peer = "dockerd"): string {
  return `${"medians".padEnd(48)} ${"shoal".padStart(9)} ${peer.padStart(9)} ${"ratio".padStart(9)}\n`;
}

/** Removes the cgroups that the engines left behind under the benchmarks' names. */
export async function sweep(): Promise<void> {
  await run("bash", [
    "-c",
    'for d in /sys/fs/cgroup/shbench* /sys/fs/cgroup/*/shbench*; do [ -d "$d" ] && find "$d" -depth -type d -exec rmdir {} + 2>/dev/null; done; true',
  ]);
}

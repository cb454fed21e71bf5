/**
 * Times both engines alternately: pulling, saving, removing and loading the large image, a cached
 * build, and a build with a large context.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { compared, heading, median } from "../peer.ts";
import {
  type Bench,
  cachedSteps,
  contextMegabytes,
  daemonPid,
  docker,
  image,
  layers,
  secondsOf,
} from "./engines.ts";

async function round(node: LoneNode, folder: string) {
  const timed = (...args: string[]) => secondsOf(() => docker(node, ...args));
  const archive = join(node.folder, "big.tar");
  // Flush the other engine's dirty pages, so that they do not affect this measurement.
  await node.inside("sync", "-f", folder);
  const cached = await timed("build", "--quiet", join(folder, "cached"));
  const context = await timed("build", "--quiet", "--no-cache", join(folder, "context"));
  const pull = await timed("pull", "--quiet", image);
  const save = await timed("save", "--output", archive, image);
  const remove = await timed("rmi", image);
  const load = await timed("load", "--quiet", "--input", archive);
  await timed("rmi", image);
  await rm(archive);
  return { pull, save, remove, load, cached, context };
}
type Times = Awaited<ReturnType<typeof round>>;

/** Returns the peak memory growth of a fresh daemon and its core during a pull, in megabytes. */
async function pullMemory(node: LoneNode): Promise<number> {
  await node.stop();
  await node.start();
  const pids = [await daemonPid(node), await node.inside("pgrep", "-of", "shoal-core serve")];
  const peak = async () => {
    const text = await node.inside("cat", ...pids.map((pid) => `/proc/${pid}/status`));
    return [...text.matchAll(/VmHWM:\s*(\d+)/g)].reduce((sum, [, kB]) => sum + Number(kB), 0);
  };
  for (const pid of pids) await node.inside("sh", "-c", `echo 5 > /proc/${pid}/clear_refs`);
  const before = await peak();
  await docker(node, "pull", "--quiet", image);
  const grown = (await peak()) - before;
  await docker(node, "rmi", image);
  return grown / 1024;
}

export async function speed({
  ours,
  dockerd,
  folder,
  megabytes,
  rounds,
  goal,
}: Bench): Promise<void> {
  for (const node of [ours, dockerd])
    await docker(node, "build", "--quiet", join(folder, "cached"));
  const runs: (readonly [Times, Times])[] = [];
  while (runs.length < rounds) runs.push([await round(ours, folder), await round(dockerd, folder)]);
  process.stdout.write(heading());
  const row = (name: keyof Times, title: string) => {
    const seconds = median(runs.map(([times]) => times[name]));
    const theirs = median(runs.map(([, times]) => times[name]));
    process.stdout.write(compared(`${title} (s)`, seconds, theirs));
    return { seconds, ratio: seconds / theirs };
  };
  const pull = row("pull", `pull ${megabytes} MB in ${layers} layers`);
  for (const name of ["save", "remove", "load"] as const) row(name, `${name} it`);
  const cached = row("cached", `build of ${cachedSteps} cached steps`);
  const context = row("context", `build with a context of ${contextMegabytes} MB`);
  goal("pull", "at most 0.9 of dockerd's time", pull.ratio <= 0.9);
  goal("cached build", "0.3 s, no slower than dockerd", cached.seconds <= 0.3 && cached.ratio <= 1);
  goal("large context", "5 s", context.seconds <= 5);
  const grown = await pullMemory(ours);
  goal(`a pull takes ${grown.toFixed(0)} MB more memory`, "below 100", grown < 100);
}

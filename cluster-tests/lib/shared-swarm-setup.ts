/** Provides the directory of the shared swarms, and removes them after the last test file. */
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import type { TestProject } from "vitest/node";
import { holdings, leaked } from "./leaks.ts";
import { Swarm, type SwarmPlace } from "./swarm.ts";

declare module "vitest" {
  interface ProvidedContext {
    /** It has a JSON file with the `SwarmPlace` of each shared swarm. */
    sharedSwarms: string;
  }
}

export async function setup(project: TestProject): Promise<() => Promise<void>> {
  const folder = await mkdtemp("/var/tmp/shoal-swarms-");
  const before = await holdings();
  project.provide("sharedSwarms", folder);
  return async () => {
    const marks: string[] = [];
    for (const name of (await readdir(folder)).filter((one) => one.endsWith(".json"))) {
      const place: SwarmPlace = JSON.parse(await readFile(join(folder, name), "utf8"));
      const swarm = new Swarm("shared", 0, 0, place);
      marks.push(...swarm.marks);
      await swarm.destroy();
    }
    await rm(folder, { recursive: true });
    const leaks = leaked(before, await holdings(), marks);
    if (leaks.length === 0) return;
    // Vitest only prints the error of a teardown.
    process.exitCode = 1;
    throw new Error(`the shared swarms have left behind:\n${leaks.join("\n")}`);
  };
}

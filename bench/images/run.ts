/**
 * Compares image operations with Debian's dockerd, and prints each goal with its result. Exits with
 * 1 if a goal is not met.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { runMain } from "../../cluster-tests/lib/run-main.ts";
import { type EngineName, startEngine } from "../../conformance/clients/engines.ts";
import { runRegistry } from "../../conformance/clients/registry.ts";
import { cases } from "../../conformance/dockerfiles/cases.ts";
import { Recording, recordingPath } from "../../conformance/dockerfiles/recording.ts";
import { runDockerfiles } from "../../conformance/dockerfiles/run.ts";
import {
  type Bench,
  docker,
  image,
  registryPort,
  startRegistry,
  writeContexts,
} from "./engines.ts";
import { identity } from "./identity.ts";
import { cuts, kills } from "./interruptions.ts";
import { nodes } from "./nodes.ts";
import { speed } from "./speed.ts";

const say = (line: string): void => void process.stdout.write(`${line}\n`);

async function conformance({ goal }: Bench): Promise<void> {
  goal(
    "Dockerfiles",
    "no difference above",
    await runDockerfiles(say, cases, new Recording(recordingPath)),
  );
  goal("registry", "no failure above", await runRegistry(say));
}

const parts = { speed, identity, cuts, kills, nodes, conformance };

runMain("bench images", async () => {
  const names = Object.keys(parts);
  const { values } = parseArgs({
    options: {
      rounds: { type: "string", default: "3" },
      megabytes: { type: "string", default: "1000" },
      link: { type: "string", default: "40mbit" },
      only: { type: "string", default: names.join(",") },
    },
  });
  const wanted = values.only.split(",");
  const unknown = wanted.find((name) => !names.includes(name));
  if (unknown !== undefined)
    throw new Error(`--only ${unknown}: the parts are ${names.join(", ")}`);
  const [rounds, megabytes] = [Number(values.rounds), Number(values.megabytes)];
  const folder = await mkdtemp("/var/tmp/shoal-bench-images-");
  const engines: LoneNode[] = [];
  const start = async (name: EngineName) => {
    const node = await startEngine(name);
    engines.push(node);
    await startRegistry(node, folder, registryPort);
    return node;
  };
  let missed = 0;
  const goal: Bench["goal"] = (figure, wish, isMet) => {
    if (!isMet) missed++;
    say(`${(isMet ? "met" : "NOT MET").padEnd(8)} ${figure} (${wish})`);
  };
  try {
    await writeContexts(folder, megabytes);
    const [ours, dockerd] = [await start("shoal"), await start("dockerd")];
    await docker(ours, "build", "--quiet", "--tag", image, join(folder, "big"));
    await docker(ours, "push", "--quiet", image);
    await docker(ours, "rmi", image);
    await docker(ours, "builder", "prune", "--force", "--all");
    for (const [name, part] of Object.entries(parts)) {
      if (!wanted.includes(name)) continue;
      say(`\n== ${name}: ${cpus().length} CPUs, load ${loadavg()[0]?.toFixed(2)}`);
      await part({ ours, dockerd, folder, megabytes, rounds, linkRate: values.link, goal });
    }
  } finally {
    for (const node of engines) await node.destroy();
    await rm(folder, { recursive: true, force: true });
  }
  return missed === 0 ? 0 : 1;
});

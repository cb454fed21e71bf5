/** Ordinary slips that would put two writers on one volume. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { until } from "./lib/command.ts";
import { ManagedVolumes } from "./lib/managed-volumes.ts";
import { Services } from "./lib/services.ts";
import { testSwarm } from "./lib/test-swarm.ts";

const swarm = testSwarm("vwr", 1, 1);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);

/** Appends its hostname to a file, and continues to do so for 2 seconds after the stop signal. */
const slowWriter =
  "w() { hostname >> /data/log; sleep 0.1; }; trap 'for i in `seq 20`; do w; done; exit' TERM; while :; do w; done";

async function deploy(stack: string, file: object, ...flags: string[]): Promise<void> {
  const path = join(swarm.storage, `${stack}.json`);
  await writeFile(path, JSON.stringify(file));
  await services.docker(
    "stack",
    "deploy",
    "-d",
    "--resolve-image=never",
    ...flags,
    "-c",
    path,
    stack,
  );
}

/** Waits until `count` containers have written, and returns the log without repeated lines. */
function readTurns(name: string, count: number): Promise<readonly string[]> {
  return until(`${count} writers of ${name}`, async () => {
    const path = join(volumes.dataDirectory((await volumes.get(name)).Node, name), "log");
    const lines = (await readFile(path, "utf8")).split("\n").slice(0, -1);
    const turns = lines.filter((line, index) => line !== lines[index - 1]);
    return new Set(turns).size >= count ? turns : null;
  });
}

test("a renamed service starts after its old task has stopped", async () => {
  const service = { image: "busybox", command: ["sh", "-c", slowWriter], volumes: ["db:/data"] };
  const declared = { db: { labels: { "shoal.volume": "follow" } } };
  await deploy("ren", { services: { db: service }, volumes: declared });
  await readTurns("ren_db", 1);
  await deploy("ren", { services: { database: service }, volumes: declared }, "--prune");
  await services.containersGone("ren_db");
  expect(await readTurns("ren_db", 2)).toHaveLength(2);
  await services.remove("ren_database");
});

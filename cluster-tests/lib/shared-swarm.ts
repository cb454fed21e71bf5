/** Lends one swarm to consecutive test files that do no lasting harm to it. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, inject } from "vitest";
import { until } from "./command.ts";
import type {} from "./shared-swarm-setup.ts";
import { removalMsMax, Swarm, type SwarmPlace } from "./swarm.ts";
import { makeMsMax, printLogsOnFailure } from "./test-swarm.ts";

interface Row {
  readonly ID?: string;
  readonly Id?: string;
  readonly Name?: string;
  readonly Ingress?: boolean;
  readonly Scope?: string;
  readonly Spec?: unknown;
  readonly RepoTags?: readonly string[];
}

/**
 * Returns a swarm with one manager, a busybox image, and nothing else. After the last test of the
 * file, its services, containers, networks, secrets and configs are removed. If the swarm then
 * differs from a new one, this file fails, and the next one gets a new swarm.
 */
export function sharedSwarm(workers: 0 | 2): Swarm {
  // Each of Vitest's workers runs one file at a time.
  const base = join(inject("sharedSwarms"), `${process.env["VITEST_POOL_ID"]}-${workers}`);
  const [placeFile, cleanFile] = [`${base}.json`, `${base}.clean`];
  const place: SwarmPlace | undefined = existsSync(placeFile)
    ? JSON.parse(readFileSync(placeFile, "utf8"))
    : undefined;
  // The subnet of a swarm that does not exist may have been taken since.
  const swarm = new Swarm("shared", 1, workers, existsSync(cleanFile) ? place : undefined);
  let pristine: readonly string[] | null = null;

  beforeAll(async () => {
    if (existsSync(cleanFile)) {
      pristine = JSON.parse(readFileSync(cleanFile, "utf8"));
      // Without this file, the swarm counts as dirty, also if this process dies.
      return rmSync(cleanFile);
    }
    if (place !== undefined) await new Swarm("shared", 1, workers, place).destroy();
    writeFileSync(placeFile, JSON.stringify({ storage: swarm.storage, subnet: swarm.subnet }));
    await swarm.make();
    await swarm.loadBusybox();
    pristine = await describeState(swarm);
  }, makeMsMax + removalMsMax);
  printLogsOnFailure(swarm);
  afterAll(async () => {
    if (pristine === null) return;
    const fail = (problem: string) =>
      new Error(
        `this file has left the shared swarm dirty. Undo its changes, or give it a swarm of its own with testSwarm:\n${problem}`,
      );
    const state = await removeWorkloads(swarm)
      .then(() => describeState(swarm))
      .catch((error) => Promise.reject(fail(String(error))));
    const added = state.filter((line) => !pristine?.includes(line));
    const removed = pristine.filter((line) => !state.includes(line));
    const changes = [...removed.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)];
    if (changes.length > 0) throw fail(changes.join("\n"));
    writeFileSync(cleanFile, JSON.stringify(pristine));
  });
  return swarm;
}

async function removeWorkloads(swarm: Swarm): Promise<void> {
  /** Returns whether none was left. */
  const removeAll = async (machine: string, kind: string, list = "") => {
    const node = swarm.node(machine);
    const rows = (await node.get<readonly Row[]>(`/${kind}${list}`)).filter(
      ({ Scope, Ingress }) => Scope !== "local" && Ingress !== true,
    );
    for (const { ID, Id } of rows) await node.call("DELETE", `/${kind}/${ID ?? Id}?force=1&v=1`);
    return rows.length === 0;
  };
  const [manager = ""] = swarm.managers;
  const lists = [
    [manager, "services"],
    ...swarm.machines.map((machine) => [machine, "containers", "/json?all=1"] as const),
    ...["networks", "secrets", "configs"].map((kind) => [manager, kind] as const),
  ] as const;
  for (const [machine, kind, list] of lists) {
    const isEmpty = async () => (await removeAll(machine, kind, list)) || null;
    await until(`the ${kind} of ${machine} to be removed`, isEmpty);
  }
}

/** Returns a line for each setting and object that a later test could notice. */
async function describeState(swarm: Swarm): Promise<readonly string[]> {
  const [manager = ""] = swarm.managers;
  await swarm.allReady(manager);
  const lines = [`swarm ${JSON.stringify((await swarm.api<Row>(manager, "/swarm")).Spec)}`];
  for (const { Description, Spec } of await swarm.nodes(manager)) {
    lines.push(`node ${Description.Hostname} ${JSON.stringify(Spec)}`);
  }
  for (const machine of swarm.machines) {
    const { Volumes } = await swarm.api<{ Volumes: readonly Row[] }>(machine, "/volumes");
    const images = await swarm.api<readonly Row[]>(machine, "/images/json");
    const networks = await swarm.api<readonly Row[]>(machine, "/networks");
    const local = networks.filter(
      ({ Scope, Name }) => Scope === "local" && Name !== "docker_gwbridge",
    );
    lines.push(
      ...Volumes.map(({ Name }) => `volume ${machine} ${Name}`),
      ...images.map(({ Id, RepoTags }) => `image ${machine} ${Id} ${RepoTags}`),
      ...local.map(({ Name }) => `network ${machine} ${Name}`),
    );
  }
  return lines;
}

/** Clusters as their swarm sees them, and the upgrade of one while its services run. */
import { errorMessage, failure } from "../lib/errors.ts";
import { defaultClusterSpec } from "../model/defaults.ts";
import { membersOf } from "./cluster.ts";
import type { SwarmNode } from "./engine-api.ts";
import { HeartbeatNote } from "./heartbeat-note.ts";
import { nodeReadyMs, pollMs, upgradeHeartbeatNs } from "./limits.ts";
import { withLock } from "./lock.ts";
import { pause } from "./process.ts";
import type { Machines } from "./provision.ts";
import type { MachineRecord, MachineState } from "./record.ts";

/** A machine of a cluster; `node` is null when the swarm does not know it or no manager answers. */
export interface MemberView {
  readonly name: string;
  readonly role: "manager" | "worker";
  readonly state: MachineState;
  readonly node: SwarmNode | null;
}

/** Managers first. Throws `not-found` when the cluster has no machine. */
export async function clusterStatus(machines: Machines, name: string): Promise<MemberView[]> {
  const members = await membersOf(machines, name);
  const nodes = await nodesOf(machines, members).catch(() => []);
  return await Promise.all(
    members.map(async (record) => ({
      name: record.name,
      role: record.role ?? "worker",
      state: await machines.state(record.name),
      node: nodes.find(({ hostname }) => hostname === hostnameOf(machines, record, nodes)) ?? null,
    })),
  );
}

/**
 * Upgrades one machine after the other, as nextToUpgrade says. The next one waits until all nodes are well again, so that the managers
 * always have a majority. Called again after it was interrupted, it upgrades all of them again. Throws `failed-precondition` when a
 * machine is not well before the first.
 */
export async function upgradeCluster(
  machines: Machines,
  name: string,
  say: (line: string) => void,
): Promise<void> {
  const { path } = machines.store;
  await withLock(upgradeLock(path, name), async () => {
    const before = await clusterStatus(machines, name);
    const unwell = before.find((member) => !isWell(member));
    if (unwell !== undefined) {
      throw failure(
        "failed-precondition",
        `cluster ${name} is not upgraded: ${trouble(unwell)}; see "shoal machine cluster status ${name}"`,
      );
    }
    try {
      await upgradeAll(machines, before, name, say);
    } catch (error) {
      // The note stays when no manager answers; the next command puts the period back.
      await usualHeartbeat(machines, name).catch(() => {});
      throw error;
    }
    await usualHeartbeat(machines, name);
  });
}

async function upgradeAll(
  machines: Machines,
  before: readonly MemberView[],
  name: string,
  say: (line: string) => void,
): Promise<void> {
  const done = new Set<string>();
  // One that was interrupted may have left managers of either release.
  const isHalfDone = (await new HeartbeatNote(machines.store, name).read()) !== null;
  const isLong = await longHeartbeat(machines, name, done);
  const isHasty = isHalfDone || !isLong;
  let left = before;
  for (let next = nextToUpgrade(left, isHasty); next !== undefined; ) {
    const startedAt = Date.now();
    await machines.upgrade(next.name);
    done.add(next.name);
    await untilWell(machines, name, next);
    const seconds = ((Date.now() - startedAt) / 1000).toFixed(1);
    say(`${next.name} is upgraded (${done.size} of ${before.length}, ${seconds} s)`);
    if (done.size === 1 && !isLong) await longHeartbeat(machines, name, done);
    left = (await clusterStatus(machines, name)).filter((member) => !done.has(member.name));
    next = nextToUpgrade(left, isHasty);
  }
}

/**
 * Managers before workers, as they know how to wait for workers. The leader is their last, so that leadership moves once. Leaders of the
 * first builds are hasty: they give a silent node 3 s, but 6 s when they have just begun to lead. There the leader is always the next.
 */
export function nextToUpgrade(
  left: readonly MemberView[],
  isHasty: boolean,
): MemberView | undefined {
  const rank = ({ role, node }: MemberView): number => {
    if (role === "worker") return 3;
    return node?.manager !== "leader" ? 1 : isHasty ? 0 : 2;
  };
  return left.toSorted((a, b) => rank(a) - rank(b))[0];
}

/**
 * Lets nodes be away for longer before their tasks move, and notes the period that was in force. Answers false, and changes nothing, when
 * it may talk to a manager of the first builds, which does not tell whether somebody chose its 5 s: the first of `upgraded` will tell.
 */
async function longHeartbeat(
  machines: Machines,
  name: string,
  upgraded: ReadonlySet<string>,
): Promise<boolean> {
  const note = new HeartbeatNote(machines.store, name);
  const members = await membersOf(machines, name);
  const asked = upgraded.size === 0 ? members : members.filter((one) => upgraded.has(one.name));
  return await askFirst(machines, asked, async (url) => {
    const usual = (await note.read()) ?? (await machines.api.heartbeatNs(url));
    if (usual === defaultClusterSpec.heartbeatPeriodNs && upgraded.size === 0) return false;
    if (usual >= upgradeHeartbeatNs) return true;
    await note.save(usual);
    await machines.api.setHeartbeat(url, upgradeHeartbeatNs);
    return true;
  });
}

/** Puts the heartbeat period back that an upgrade found; nothing when none is noted, or when somebody has chosen another since. */
async function usualHeartbeat(machines: Machines, name: string): Promise<boolean> {
  const note = new HeartbeatNote(machines.store, name);
  const usual = await note.read();
  if (usual === null) return false;
  await askFirst(machines, await membersOf(machines, name), async (url) => {
    if ((await machines.api.heartbeatNs(url)) !== upgradeHeartbeatNs) return;
    await machines.api.setHeartbeat(url, usual);
  });
  await note.forget();
  return true;
}

/** Ends what an upgrade that was killed has left; nothing while one is under way. Answers whether there was something. */
export async function mendUpgrade(machines: Machines, name: string): Promise<boolean> {
  if ((await new HeartbeatNote(machines.store, name).read()) === null) return false;
  return await withLock(
    upgradeLock(machines.store.path, name),
    async () => await usualHeartbeat(machines, name),
    0,
  ).catch(() => false);
}

function upgradeLock(path: string, name: string): string {
  return `the upgrade of cluster ${name} in ${path}`;
}

/** The others may still count on a manager that has just been upgraded: it is asked itself, which it answers when it has found the leader. */
async function untilWell(machines: Machines, name: string, upgraded: MemberView): Promise<void> {
  const deadline = Date.now() + nodeReadyMs;
  const record = await machines.store.get(upgraded.name);
  for (;;) {
    const unwell = (await clusterStatus(machines, name)).find((member) => !isWell(member));
    const isBack = upgraded.role === "worker" || (await knowsLeader(machines, record));
    if (unwell === undefined && isBack) return;
    if (Date.now() > deadline) {
      throw failure(
        "unavailable",
        `the upgrade of cluster ${name} stopped: ${unwell === undefined ? `manager ${upgraded.name} finds no leader` : trouble(unwell)}, ${nodeReadyMs / 1000} s after the upgrade of ${upgraded.name}; the others are as they were`,
      );
    }
    await pause(pollMs * 10);
  }
}

async function knowsLeader(machines: Machines, record: MachineRecord): Promise<boolean> {
  const url = machines.driver(record.driver).url(record);
  return await machines.api.nodes(url).then(
    () => true,
    () => false,
  );
}

function isWell({ role, state, node }: MemberView): boolean {
  const isManaging = role === "worker" || ["leader", "reachable"].includes(node?.manager ?? "");
  return state === "Running" && node?.state === "ready" && isManaging;
}

function trouble({ name, state, node }: MemberView): string {
  if (state !== "Running") return `machine ${name} is ${state}`;
  if (node === null) return `the swarm does not know machine ${name}`;
  return `node ${name} is ${node.state}${node.manager === null ? "" : ` and ${node.manager}`}`;
}

/** The nodes as the first manager that answers has them. */
async function nodesOf(
  machines: Machines,
  members: readonly MachineRecord[],
): Promise<readonly SwarmNode[]> {
  return await askFirst(machines, members, (url) => machines.api.nodes(url));
}

/** The answer of the first manager that gives one. */
async function askFirst<T>(
  machines: Machines,
  members: readonly MachineRecord[],
  ask: (url: string) => Promise<T>,
): Promise<T> {
  const errors: string[] = [];
  for (const record of members.filter(({ role }) => role !== "worker")) {
    const driver = machines.driver(record.driver);
    try {
      if ((await driver.state(record)) === "Running") {
        return await ask(driver.url(record));
      }
    } catch (error) {
      errors.push(errorMessage(error));
    }
  }
  throw failure("unavailable", `no manager answers: ${errors.join("; ") || "none runs"}`);
}

/** A host that was there before keeps its own name: its node is known by the address. */
function hostnameOf(
  machines: Machines,
  record: MachineRecord,
  nodes: readonly SwarmNode[],
): string {
  const address = machines.driver(record.driver).address(record);
  return nodes.find((node) => node.address === address)?.hostname ?? record.name;
}

/**
 * Reports the swarm's view of a cluster, and performs rolling upgrades while its services keep
 * running.
 */

import { withLock } from "../../io/host/lock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { defaultClusterSpec } from "../../model/defaults.ts";
import { listMembers } from "./cluster.ts";
import type { SwarmNode } from "./engine-api.ts";
import { nodeReadyMs, pollIntervalMs, upgradeHeartbeatNs } from "./limits.ts";
import { pause } from "./process.ts";
import type { Machines } from "./provision.ts";
import type { MachineRecord, MachineState } from "./record.ts";
import { SavedHeartbeat } from "./saved-heartbeat.ts";

/** A machine of a cluster. `node` is null if it is not in the swarm or no manager responds. */
export interface MemberView {
  readonly name: string;
  readonly role: "manager" | "worker";
  readonly state: MachineState;
  readonly node: SwarmNode | null;
}

/**
 * Returns the status of each machine, managers first. Throws `not-found` if the cluster has no
 * machines.
 */
export async function clusterStatus(machines: Machines, name: string): Promise<MemberView[]> {
  const members = await listMembers(machines, name);
  const nodes = await listNodes(machines, members).catch(() => []);
  return await Promise.all(
    members.map(async (record) => ({
      name: record.name,
      role: record.role ?? "worker",
      state: await machines.state(record.name),
      node:
        nodes.find(({ hostname }) => hostname === getNodeHostname(machines, record, nodes)) ?? null,
    })),
  );
}

/**
 * Upgrades the machines one at a time, in the order given by nextToUpgrade. It waits until all
 * nodes are healthy after each one, so that the managers keep quorum. After an interruption,
 * running it again upgrades all machines again. Throws `failed-precondition` if a machine is
 * unhealthy at the start.
 */
export async function upgradeCluster(
  machines: Machines,
  name: string,
  report: (line: string) => void,
): Promise<void> {
  const { path } = machines.store;
  await withLock(upgradeLockName(path, name), async () => {
    const initialMembers = await clusterStatus(machines, name);
    const unhealthy = initialMembers.find((member) => !isHealthy(member));
    if (unhealthy !== undefined) {
      throw failure(
        "failed-precondition",
        `cannot upgrade cluster ${name}: ${describeProblem(unhealthy)}; see "shoal machine cluster status ${name}"`,
      );
    }
    try {
      await upgradeAll(machines, initialMembers, name, report);
    } catch (error) {
      // If no manager responds, the saved period is kept and the next command restores it.
      await restoreHeartbeat(machines, name).catch(() => {});
      throw error;
    }
    await restoreHeartbeat(machines, name);
  });
}

async function upgradeAll(
  machines: Machines,
  initialMembers: readonly MemberView[],
  name: string,
  report: (line: string) => void,
): Promise<void> {
  const upgradedNames = new Set<string>();
  // An interrupted upgrade may have left a mix of old and new managers.
  const wasInterrupted = (await new SavedHeartbeat(machines.store, name).read()) !== null;
  const isExtended = await extendHeartbeat(machines, name, upgradedNames);
  const hasShortTimeouts = wasInterrupted || !isExtended;
  let remaining = initialMembers;
  for (let next = nextToUpgrade(remaining, hasShortTimeouts); next !== undefined;) {
    const startedAt = Date.now();
    await machines.upgrade(next.name);
    upgradedNames.add(next.name);
    await waitUntilHealthy(machines, name, next);
    const seconds = ((Date.now() - startedAt) / 1000).toFixed(1);
    report(
      `${next.name} is upgraded (${upgradedNames.size} of ${initialMembers.length}, ${seconds} s)`,
    );
    if (upgradedNames.size === 1 && !isExtended)
      await extendHeartbeat(machines, name, upgradedNames);
    remaining = (await clusterStatus(machines, name)).filter(
      (member) => !upgradedNames.has(member.name),
    );
    next = nextToUpgrade(remaining, hasShortTimeouts);
  }
}

/**
 * Picks the next machine. Managers come before workers, because upgraded managers know how to wait
 * for workers. The leader is the last manager, so that leadership moves only once.
 *
 * In the earliest builds, a leader gives a silent node only 3 s, or 6 s right after an election. If
 * `hasShortTimeouts` is set, the leader is therefore always upgraded next.
 */
export function nextToUpgrade(
  remaining: readonly MemberView[],
  hasShortTimeouts: boolean,
): MemberView | undefined {
  const rank = ({ role, node }: MemberView): number => {
    if (role === "worker") return 3;
    return node?.manager !== "leader" ? 1 : hasShortTimeouts ? 0 : 2;
  };
  return remaining.toSorted((a, b) => rank(a) - rank(b))[0];
}

/**
 * Extends the heartbeat period, so that nodes can be down longer before their tasks move, and saves
 * the original period.
 *
 * Managers from the earliest builds do not report whether the default of 5 s was set explicitly. If
 * the manager may be such a build, this function changes nothing and returns false. The caller then
 * retries with the first upgraded manager.
 */
async function extendHeartbeat(
  machines: Machines,
  name: string,
  upgraded: ReadonlySet<string>,
): Promise<boolean> {
  const savedHeartbeat = new SavedHeartbeat(machines.store, name);
  const members = await listMembers(machines, name);
  const candidates =
    upgraded.size === 0 ? members : members.filter((member) => upgraded.has(member.name));
  return await queryFirstManager(machines, candidates, async (url) => {
    const originalNs = (await savedHeartbeat.read()) ?? (await machines.api.heartbeatNs(url));
    if (originalNs === defaultClusterSpec.heartbeatPeriodNs && upgraded.size === 0) return false;
    if (originalNs >= upgradeHeartbeatNs) return true;
    await savedHeartbeat.save(originalNs);
    await machines.api.setHeartbeat(url, upgradeHeartbeatNs);
    return true;
  });
}

/**
 * Restores the heartbeat period that an upgrade saved, unless it has been changed since. Returns
 * false if none was saved.
 */
async function restoreHeartbeat(machines: Machines, name: string): Promise<boolean> {
  const savedHeartbeat = new SavedHeartbeat(machines.store, name);
  const originalNs = await savedHeartbeat.read();
  if (originalNs === null) return false;
  await queryFirstManager(machines, await listMembers(machines, name), async (url) => {
    if ((await machines.api.heartbeatNs(url)) !== upgradeHeartbeatNs) return;
    await machines.api.setHeartbeat(url, originalNs);
  });
  await savedHeartbeat.remove();
  return true;
}

/**
 * Cleans up after a killed upgrade, and returns whether there was anything to clean up. Does
 * nothing while an upgrade is running.
 */
export async function cleanUpUpgrade(machines: Machines, name: string): Promise<boolean> {
  if ((await new SavedHeartbeat(machines.store, name).read()) === null) return false;
  return await withLock(
    upgradeLockName(machines.store.path, name),
    async () => await restoreHeartbeat(machines, name),
    0,
  ).catch(() => false);
}

function upgradeLockName(path: string, name: string): string {
  return `the upgrade of cluster ${name} in ${path}`;
}

/**
 * Waits until all nodes are healthy. The other managers may report a stale status for a manager
 * that was just upgraded, so that manager is also queried directly. It responds only once it has
 * found the leader.
 */
async function waitUntilHealthy(
  machines: Machines,
  name: string,
  upgraded: MemberView,
): Promise<void> {
  const deadline = Date.now() + nodeReadyMs;
  const record = await machines.store.get(upgraded.name);
  for (;;) {
    const unhealthy = (await clusterStatus(machines, name)).find((member) => !isHealthy(member));
    const hasRejoined = upgraded.role === "worker" || (await knowsLeader(machines, record));
    if (unhealthy === undefined && hasRejoined) return;
    if (Date.now() > deadline) {
      throw failure(
        "unavailable",
        `the upgrade of cluster ${name} stopped: ${unhealthy === undefined ? `manager ${upgraded.name} cannot find a leader` : describeProblem(unhealthy)}, ${nodeReadyMs / 1000} s after the upgrade of ${upgraded.name}; the remaining machines were not changed`,
      );
    }
    await pause(pollIntervalMs * 10);
  }
}

async function knowsLeader(machines: Machines, record: MachineRecord): Promise<boolean> {
  const url = machines.driver(record.driver).url(record);
  return await machines.api.nodes(url).then(
    () => true,
    () => false,
  );
}

function isHealthy({ role, state, node }: MemberView): boolean {
  const hasHealthyManagerStatus =
    role === "worker" || ["leader", "reachable"].includes(node?.manager ?? "");
  return state === "Running" && node?.state === "ready" && hasHealthyManagerStatus;
}

function describeProblem({ name, state, node }: MemberView): string {
  if (state !== "Running") return `machine ${name} is ${state}`;
  if (node === null) return `machine ${name} is not in the swarm`;
  return `node ${name} is ${node.state}${node.manager === null ? "" : ` and ${node.manager}`}`;
}

/** Lists the nodes from the first manager that responds. */
async function listNodes(
  machines: Machines,
  members: readonly MachineRecord[],
): Promise<readonly SwarmNode[]> {
  return await queryFirstManager(machines, members, (url) => machines.api.nodes(url));
}

/** Tries each running manager in turn and returns the first successful result. */
async function queryFirstManager<T>(
  machines: Machines,
  members: readonly MachineRecord[],
  query: (url: string) => Promise<T>,
): Promise<T> {
  const errors: string[] = [];
  for (const record of members.filter(({ role }) => role !== "worker")) {
    const driver = machines.driver(record.driver);
    try {
      if ((await driver.state(record)) === "Running") {
        return await query(driver.url(record));
      }
    } catch (error) {
      errors.push(errorMessage(error));
    }
  }
  throw failure("unavailable", `no manager responded: ${errors.join("; ") || "none is running"}`);
}

/**
 * Returns the hostname of a machine's node. An existing host keeps its own hostname, so the node is
 * matched by address.
 */
function getNodeHostname(
  machines: Machines,
  record: MachineRecord,
  nodes: readonly SwarmNode[],
): string {
  const address = machines.driver(record.driver).address(record);
  return nodes.find((node) => node.address === address)?.hostname ?? record.name;
}

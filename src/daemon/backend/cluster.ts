/** The swarm's part of the Engine API: reads of this manager's store, writes through its Raft. */

import type { Backend } from "../../backend/backend.ts";
import type { ManagerStatus, NodeBackend } from "../../backend/nodes.ts";
import type { TaskBackend } from "../../backend/services.ts";
import type { SwarmBackend } from "../../backend/swarm.ts";
import { after, type Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import { filterInSteps, type Steps } from "../../lib/steps.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import { planRootChange } from "../../manager/ca/root-rotation.ts";
import { commit } from "../../manager/control/commit.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import { removeNode, updateNode } from "../../manager/control/nodes.ts";
import { retryOnConflict } from "../../manager/control/retry-on-conflict.ts";
import { requireCluster, updateCluster } from "../../manager/control/swarm.ts";
import type { Manager } from "../../manager/manager.ts";
import { isDirty } from "../../manager/orchestrator/dirty.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { readPinned } from "../../store/pinned-reads.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { forecastLoss } from "./forecast.ts";
import { createJoinTokenBackend } from "./join-tokens.ts";
import type { LocalNetworks } from "./local-networks.ts";
import type { SwarmLogs } from "./logs.ts";
import { createNetworkBackend } from "./networks.ts";
import { nodeLoads } from "./node-loads.ts";
import { createPlacementBackend } from "./placement.ts";
import { readBackup, recoveryPreview, takeBackup } from "./recovery.ts";
import { createFileBackends } from "./secrets.ts";
import { createServiceBackend } from "./services.ts";

/** How long `node rm` waits for a demotion that is under way; then it says that the node is still a manager. */
const demotionMsMax = 5_000;

export interface ClusterBackendOptions {
  readonly swarm: SwarmNode;
  readonly clock: Clock;
  readonly random: Random;
  readonly logs: SwarmLogs;
  readonly localNetworks: LocalNetworks;
}

/** The part of the Backend that the managers answer. */
export function createClusterBackend(
  options: ClusterBackendOptions,
): Pick<
  Backend,
  "swarm" | "nodes" | "services" | "placement" | "tasks" | "networks" | "secrets" | "configs"
> {
  const { swarm, clock, random, logs, localNetworks } = options;

  /** This manager with everything that was committed when it was asked. */
  async function current(): Promise<{ readonly manager: Manager; readonly view: View }> {
    const manager = swarm.manager();
    await manager.raft.linearize();
    return { manager, view: manager.store.view() };
  }

  /** Runs a long read in slices, on one view with everything that was committed when it was asked. */
  async function read<T>(steps: (view: View) => Steps<T>): Promise<T> {
    return await runInSlices(readPinned((await current()).manager.store, steps));
  }

  /** Decides on the current view and commits; decides again when another write came between. */
  async function change<T extends { readonly group: ActionGroup }>(
    name: string,
    decide: (view: View, manager: Manager) => T,
  ): Promise<T> {
    return await retryOnConflict(
      async () => {
        const { manager, view } = await current();
        return decide(view, manager);
      },
      async ({ group }) => {
        await commit(swarm.manager().raft, group, name);
      },
    );
  }

  const swarmBackend: SwarmBackend = {
    init: (request) => swarm.init(request),
    join: (request) => swarm.join(request),
    leave: (force) => swarm.leave(force),
    inspect: async () => requireCluster((await current()).view),
    async update(version, spec, rotate, root) {
      const { manager, view } = await current();
      const next = await planRootChange(
        requireCluster(view),
        spec,
        root,
        manager.authority,
        clock.now(),
      );
      await change("default", (view) => ({
        // Another version than the one just read is refused, so the next root fits the present one.
        group: updateCluster(view, version, spec, rotate, random, next),
      }));
    },
    recoveryPreview: () =>
      recoveryPreview(swarm.managerOrNull() ?? swarm.manager(), swarm.state()?.nodeId ?? ""),
    async backup() {
      const manager = swarm.manager();
      return await takeBackup(manager, swarm.state()?.nodeId ?? "", clock.now());
    },
    restore: async (backup, addresses) => swarm.restore(await readBackup(backup), addresses),
    ...createJoinTokenBackend({ clock, random, change, view: async () => (await current()).view }),
    unlockKey: async () => requireCluster((await current()).view).unlockKey ?? "",
    unlock: (key) => swarm.unlock(key),
  };

  // Each forecast holds a copy of the store.
  const forecasts = new Semaphore(1);
  const nodes: NodeBackend = {
    list: async () => [...(await current()).view.table("nodes").all()],
    get: async (reference) => lookUp((await current()).view, "nodes", reference),
    async managers() {
      const { manager, view } = await current();
      return managerStatuses(manager, view);
    },
    loads: () => nodeLoads(swarm),
    forecast: (references, signal) =>
      forecasts.run(async () => {
        signal.throwIfAborted();
        return await forecastLoss((await current()).manager, references, { clock, random, signal });
      }),
    async update(reference, version, spec) {
      await change(reference, (view, manager) =>
        updateNode(view, reference, version, spec, manager.raft.status()),
      );
    },
    async remove(reference, force) {
      const { manager, view } = await current();
      await untilDemoted(manager, lookUp(view, "nodes", reference).id, clock);
      await change(reference, (view) => removeNode(view, reference, force));
    },
  };

  const tasks: TaskBackend = {
    list: (serviceId) =>
      read((view) => {
        const table = view.table("tasks");
        const rows = serviceId === undefined ? table.all() : table.by("service", serviceId);
        // Tasks that only hold the address of a standalone container are internal.
        return filterInSteps(rows, ({ attached }) => attached === undefined);
      }),
    upToDate: (some) =>
      read((view) =>
        filterInSteps(some, (task) => {
          const service = view.table("services").get(task.serviceId);
          return service !== undefined && !isDirty(task, service, view);
        }),
      ),
    get: async (reference) => lookUp((await current()).view, "tasks", reference),
    async *logs(reference, query) {
      const task = lookUp((await current()).view, "tasks", reference);
      yield* logs.ofTask(swarm.manager(), task.id, query);
    },
  };

  const view = async () => (await current()).view;
  const services = createServiceBackend({
    swarm,
    localNetworks,
    clock,
    random,
    logs,
    change,
    view,
    read,
  });
  const placement = createPlacementBackend({ clock, random, change, read });
  const networks = createNetworkBackend({ swarm, clock, random, localNetworks, change, view });
  const files = createFileBackends({ clock, random, change, view });
  return { swarm: swarmBackend, nodes, services, placement, tasks, networks, ...files };
}

/** A demotion is answered before Raft has let the node go; until then it could not be removed. */
async function untilDemoted(manager: Manager, nodeId: string, clock: Clock): Promise<void> {
  const isDone = () => {
    const node = manager.store.view().table("nodes").get(nodeId);
    return node === undefined || node.spec.role === "manager" || node.manager === null;
  };
  if (isDone()) return;
  await new Promise<void>((resolve) => {
    const end = () => {
      unwatch();
      forget();
      resolve();
    };
    const forget = clock.wakeAt(after(clock.now(), demotionMsMax), end);
    const unwatch = manager.store.watch(() => {
      if (isDone()) end();
    });
  });
}

/** Which managers lead and answer. A follower hears of the leader alone: the others count once their sessions show them, on every manager. */
function managerStatuses(manager: Manager, view: View): readonly ManagerStatus[] {
  const status = manager.raft.status();
  const found: ManagerStatus[] = [];
  for (const node of view.table("nodes").all()) {
    if (node.manager === null) continue;
    const { raftId, address } = node.manager;
    const progress = status.progress.find((peer) => peer.id === raftId);
    const reachable =
      raftId === status.id ||
      raftId === status.leader ||
      (progress?.active !== false && node.state === "ready");
    found.push({
      nodeId: node.id,
      leader: raftId === status.leader,
      // One that Raft does not count yet would be no help if another manager were lost.
      reachability: !status.membership.voters.includes(raftId)
        ? "unknown"
        : reachable
          ? "reachable"
          : "unreachable",
      address,
    });
  }
  return found;
}

/** The operations with which a simulated node joins, recovers or restores a swarm. */
import type { Cluster } from "../../sim/cluster.ts";
import type { Machine } from "../../sim/machine.ts";
import { controlFeatures } from "../../src/features/control-features.ts";
import { present } from "../../src/lib/assert.ts";
import { joinNode } from "../../src/manager/control/swarm.ts";
import {
  createOnlyManagerLog,
  replayManagerLog,
  type SavedCluster,
} from "../../src/membership/recovery/manager-log.ts";
import type { SwarmNode } from "../../src/membership/swarm-node.ts";

const pollIntervalMs = 100;

export function createMembership(
  cluster: Cluster,
  machine: Machine,
): Pick<SwarmNode, "init" | "restore" | "join"> {
  const { world, random } = cluster;
  const process = { name: `${machine.host}:membership`, alive: true, pausedUntil: 0, skewMs: 0 };
  const clock = world.clock(process);
  const becomeOnlyManager = async (saved: SavedCluster, nodeId: string) => {
    // The checkers follow one history, and the recovery begins another one.
    cluster.safety.retire();
    const state = { nodeId, raftId: random.id(), clusterAddress: machine.clusterAddress };
    machine.disk.wipe();
    await machine.disk
      .open(process)
      .save(createOnlyManagerLog(saved, state, {}, { clock, random }));
    machine.startAsOnlyManager(nodeId, state.raftId);
    while (machine.manager?.raft.isLeader() !== true) {
      await new Promise<void>((resolve) => clock.wakeAt(world.after(pollIntervalMs), resolve));
    }
    return nodeId;
  };
  return {
    async init({ forceNewCluster }) {
      if (!forceNewCluster) throw new Error("the simulator creates its swarm itself");
      machine.crash();
      const log = await machine.disk.open(process).load();
      return await becomeOnlyManager(replayManagerLog(log, controlFeatures), machine.nodeId);
    },
    restore(backup, _addresses, rebuild) {
      const isReplaced = (id: string) => rebuild !== undefined || id === backup.nodeId;
      const saved = { ...backup, rebuild, hosts: { isReplaced, hasVolume: () => false } };
      return becomeOnlyManager(saved, rebuild === undefined ? backup.nodeId : machine.nodeId);
    },
    async join({ remoteAddresses }) {
      const { raft, store } = present(cluster.leader(), "a leader");
      const { nodeId: id, host: address, clusterAddress } = machine;
      const member = { id, address, clusterAddress, raftId: null };
      const worker = { ...member, role: "worker", availability: "active" } as const;
      await raft.propose([joinNode(worker, store.view().index)]);
      machine.join(null, remoteAddresses, false);
    },
  };
}

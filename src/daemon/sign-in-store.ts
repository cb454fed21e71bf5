/**
 * Stores the dashboard's sign-ins in the cluster row, through the manager that currently runs on
 * this node.
 */

import type { SignInStore } from "../dashboard/sign-in.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { systemRandom } from "../io/host/system-random.ts";
import { command, say } from "../lib/advice.ts";
import { failure } from "../lib/errors.ts";
import { findCluster, requireCluster } from "../manager/common/lookup.ts";
import { commit } from "../manager/control/commit.ts";
import { retryOnConflict } from "../manager/control/retry-on-conflict.ts";
import type { Manager } from "../manager/manager.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { featureLevels, isBelowLevel } from "../model/feature-level.ts";
import { noSignIns, withAllSignedOut } from "../model/sign-ins.ts";
import { updateRow } from "../store/actions.ts";

export function createSignInStore(swarm: SwarmNode): SignInStore {
  const observers = new Set<() => void>();
  const notify = () => {
    for (const observe of observers) observe();
  };
  let unwatch = () => {};
  const follow = (manager: Manager | null) => {
    unwatch();
    unwatch =
      manager?.store.watch(({ changes }) => {
        if (changes.some(({ table }) => table === "clusters")) notify();
      }) ?? (() => {});
    notify();
  };
  swarm.onManager(follow);
  follow(swarm.managerOrNull());
  const read = async () => {
    const { raft, store } = swarm.manager();
    await raft.linearize();
    return requireCluster(store.view());
  };
  return {
    current() {
      const manager = swarm.managerOrNull();
      return manager === null ? null : findCluster(manager.store.view());
    },
    read,
    async update(decide) {
      await retryOnConflict(
        { clock: systemClock, random: systemRandom },
        async () => {
          const cluster = await read();
          return [updateRow("clusters", cluster, { signIns: decide(cluster) })];
        },
        async (group) => {
          await commit(swarm.manager().raft, group, "default");
        },
      );
    },
    watch(observe) {
      observers.add(observe);
      return () => observers.delete(observe);
    },
  };
}

/**
 * Revokes every sign-in on all managers. Fails if a manager runs an earlier release that would
 * ignore the revocation.
 */
export async function signOutAll(swarm: SwarmNode, store: SignInStore): Promise<void> {
  await store.update(({ signIns = noSignIns }) => {
    for (const node of swarm.manager().store.view().table("nodes").by("manager", "yes")) {
      if (!isBelowLevel(node, featureLevels.stagedFailover)) continue;
      throw failure(
        "failed-precondition",
        say`cannot end all dashboard sign-ins: manager ${node.description?.hostname ?? node.id} runs an earlier release. Upgrade it, or run ${command("swarm join-token", "manager", { flags: ["--rotate"] })} and restart its daemon`,
      );
    }
    return withAllSignedOut(signIns);
  });
}

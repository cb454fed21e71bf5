/** For tests: a SignInStore over the cluster of a fake world. */
import type { FakeState } from "../../api/testing/fake-state.ts";
import { failure } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { SignInStore } from "../sign-in.ts";

export interface FakeSignInStore extends SignInStore {
  /** Replaces the cluster row. Null demotes the node. */
  set(cluster: Cluster | null): void;
}

export function fakeSignInStore(world: Pick<FakeState, "cluster">): FakeSignInStore {
  const observers = new Set<() => void>();
  let current: Cluster | null = world.cluster;
  const required = (): Cluster => {
    if (current === null) throw failure("unavailable", "This node is not a swarm manager.");
    return current;
  };
  const set = (cluster: Cluster | null): void => {
    current = cluster;
    for (const observe of observers) observe();
  };
  return {
    set,
    current: () => current,
    read: async () => required(),
    update: async (decide) => set({ ...required(), signIns: decide(required()) }),
    watch(observe) {
      observers.add(observe);
      return () => observers.delete(observe);
    },
  };
}

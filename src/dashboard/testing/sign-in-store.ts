/** An in-memory SignInStore for tests. */
import type { FakeState } from "../../api/testing/fake-state.ts";
import { failure } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { SignInStore } from "../sign-in.ts";

export interface FakeSignInStore extends SignInStore {
  /** Replaces the cluster row. Null simulates demoting the node. */
  set(cluster: Cluster | null): void;
}

export function fakeSignInStore(state: Pick<FakeState, "cluster">): FakeSignInStore {
  const observers = new Set<() => void>();
  let current: Cluster | null = state.cluster;
  const requireCluster = (): Cluster => {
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
    read: async () => requireCluster(),
    update: async (decide) => set({ ...requireCluster(), signIns: decide(requireCluster()) }),
    watch(observe) {
      observers.add(observe);
      return () => observers.delete(observe);
    },
  };
}

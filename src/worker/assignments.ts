/**
 * Tracks this node's assignments, and converts full sets and diffs from a manager into database
 * changes.
 */
import type { Network } from "../model/network.ts";
import type { Config, Secret } from "../model/secret.ts";
import { completeAssignAll, completeAssignDiff } from "../wire/complete-assignments.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint, ToAgent } from "../wire/session.ts";
import type { AssignmentChange, WorkerState } from "./worker-db.ts";

export interface AssignmentState {
  readonly revision: number;
  readonly tasks: ReadonlyMap<string, AssignedTask>;
  readonly networks: ReadonlyMap<string, Network>;
  readonly peers: ReadonlyMap<string, NetworkPeer>;
  readonly endpoints: ReadonlyMap<string, ServiceEndpoint>;
  /**
   * Secrets and configs are kept only in memory. After a restart, they are missing until a manager
   * sends them again.
   */
  readonly secrets: ReadonlyMap<string, Secret>;
  readonly configs: ReadonlyMap<string, Config>;
  /**
   * True once a manager has sent the full set since this process started. Anything that is missing
   * after that does not exist.
   */
  readonly isSynced: boolean;
}
export const noAssignments: AssignmentState = {
  revision: 0,
  tasks: new Map(),
  networks: new Map(),
  peers: new Map(),
  endpoints: new Map(),
  secrets: new Map(),
  configs: new Map(),
  isSynced: false,
};
/** The state after a message, and what the message changed. */
export interface AssignmentUpdate {
  readonly state: AssignmentState;
  readonly change: AssignmentChange;
  readonly removedTasks: readonly string[];
}
type AssignAll = Extract<ToAgent, { readonly kind: "assign-all" }>;
type AssignDiff = Extract<ToAgent, { readonly kind: "assign-diff" }>;

/** Builds the state from what was saved to disk. */
export function restoredState(state: WorkerState): AssignmentState {
  return {
    revision: state.revision,
    tasks: new Map(state.tasks.map((item) => [item.id, item])),
    networks: new Map(state.networks.map((item) => [item.id, item])),
    peers: new Map(state.peers.map((item) => [item.key, item])),
    endpoints: new Map(state.endpoints.map((item) => [item.key, item])),
    secrets: new Map(),
    configs: new Map(),
    isSynced: false,
  };
}

/** Applies a full set. Tasks that it does not include are no longer assigned. */
export function applyComplete(before: AssignmentState, message: AssignAll): AssignmentUpdate {
  const { set, revision } = completeAssignAll(message);
  const next: AssignmentState = {
    revision,
    tasks: new Map(set.tasks.map((item) => [item.id, item])),
    networks: new Map(set.networks.map((item) => [item.id, item])),
    peers: new Map(set.peers.map((item) => [item.key, item])),
    endpoints: new Map(set.endpoints.map((item) => [item.key, item])),
    secrets: new Map(set.secrets.map((item) => [item.id, item])),
    configs: new Map(set.configs.map((item) => [item.id, item])),
    isSynced: true,
  };
  return {
    state: next,
    removedTasks: missingKeys(before.tasks, next.tasks),
    change: {
      revision,
      putTasks: changedValues(before.tasks, next.tasks),
      putNetworks: changedValues(before.networks, next.networks),
      removeNetworks: missingKeys(before.networks, next.networks),
      putPeers: changedValues(before.peers, next.peers),
      removePeers: missingKeys(before.peers, next.peers),
      putEndpoints: changedValues(before.endpoints, next.endpoints),
      removeEndpoints: missingKeys(before.endpoints, next.endpoints),
    },
  };
}

/** Applies a diff. Returns null if it is based on a different revision, which indicates a gap. */
export function applyIncremental(
  before: AssignmentState,
  message: AssignDiff,
): AssignmentUpdate | null {
  if (message.from !== before.revision) return null;
  const { put, remove, revision } = completeAssignDiff(message);
  return {
    state: {
      revision,
      tasks: applyChanges(before.tasks, put.tasks, (item) => item.id, remove.tasks),
      networks: applyChanges(before.networks, put.networks, (item) => item.id, remove.networks),
      peers: applyChanges(before.peers, put.peers, (item) => item.key, remove.peers),
      endpoints: applyChanges(
        before.endpoints,
        put.endpoints,
        (item) => item.key,
        remove.endpoints,
      ),
      secrets: applyChanges(before.secrets, put.secrets, (item) => item.id, remove.secrets),
      configs: applyChanges(before.configs, put.configs, (item) => item.id, remove.configs),
      isSynced: before.isSynced,
    },
    removedTasks: remove.tasks.filter((id) => before.tasks.has(id)),
    change: {
      revision,
      putTasks: put.tasks,
      putNetworks: put.networks,
      removeNetworks: remove.networks,
      putPeers: put.peers,
      removePeers: remove.peers,
      putEndpoints: put.endpoints,
      removeEndpoints: remove.endpoints,
    },
  };
}

function applyChanges<T>(
  before: ReadonlyMap<string, T>,
  put: readonly T[],
  getKey: (item: T) => string,
  remove: readonly string[],
): ReadonlyMap<string, T> {
  const next = new Map(before);
  for (const key of remove) next.delete(key);
  for (const item of put) next.set(getKey(item), item);
  return next;
}

function missingKeys<T>(
  before: ReadonlyMap<string, T>,
  next: ReadonlyMap<string, T>,
): readonly string[] {
  return [...before.keys()].filter((key) => !next.has(key));
}

function changedValues<T>(
  before: ReadonlyMap<string, T>,
  next: ReadonlyMap<string, T>,
): readonly T[] {
  // Both values come from the same writer, so equal values have equal JSON. A false difference only
  // causes an extra write.
  return [...next].flatMap(([key, item]) =>
    JSON.stringify(before.get(key)) === JSON.stringify(item) ? [] : [item],
  );
}

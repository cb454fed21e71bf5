/** The assignments of this node: complete sets and differences from a manager become changes of the database. */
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
  /** In memory alone: after a restart they are there once a manager has told them again. */
  readonly secrets: ReadonlyMap<string, Secret>;
  readonly configs: ReadonlyMap<string, Config>;
  /** A manager has told all since this process began: what is missing then does not exist. */
  readonly isTold: boolean;
}
export const noAssignments: AssignmentState = {
  revision: 0,
  tasks: new Map(),
  networks: new Map(),
  peers: new Map(),
  endpoints: new Map(),
  secrets: new Map(),
  configs: new Map(),
  isTold: false,
};
/** The state after a message, and what the message changed. */
export interface AssignmentUpdate {
  readonly state: AssignmentState;
  readonly change: AssignmentChange;
  readonly removedTasks: readonly string[];
}
type AssignAll = Extract<ToAgent, { readonly kind: "assign-all" }>;
type AssignDiff = Extract<ToAgent, { readonly kind: "assign-diff" }>;

/** The state as it was on disk when the process ended. */
export function restoredState(state: WorkerState): AssignmentState {
  return {
    revision: state.revision,
    tasks: new Map(state.tasks.map((item) => [item.id, item])),
    networks: new Map(state.networks.map((item) => [item.id, item])),
    peers: new Map(state.peers.map((item) => [item.key, item])),
    endpoints: new Map(state.endpoints.map((item) => [item.key, item])),
    secrets: new Map(),
    configs: new Map(),
    isTold: false,
  };
}

/** Applies a complete set: tasks that it lacks are no longer assigned. */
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
    isTold: true,
  };
  return {
    state: next,
    removedTasks: missing(before.tasks, next.tasks),
    change: {
      revision,
      putTasks: changed(before.tasks, next.tasks),
      putNetworks: changed(before.networks, next.networks),
      removeNetworks: missing(before.networks, next.networks),
      putPeers: changed(before.peers, next.peers),
      removePeers: missing(before.peers, next.peers),
      putEndpoints: changed(before.endpoints, next.endpoints),
      removeEndpoints: missing(before.endpoints, next.endpoints),
    },
  };
}

/** Applies a difference; null when it builds on another revision than ours: a gap. */
export function applyIncremental(
  before: AssignmentState,
  message: AssignDiff,
): AssignmentUpdate | null {
  if (message.from !== before.revision) return null;
  const { put, remove, revision } = completeAssignDiff(message);
  return {
    state: {
      revision,
      tasks: merged(before.tasks, put.tasks, (item) => item.id, remove.tasks),
      networks: merged(before.networks, put.networks, (item) => item.id, remove.networks),
      peers: merged(before.peers, put.peers, (item) => item.key, remove.peers),
      endpoints: merged(before.endpoints, put.endpoints, (item) => item.key, remove.endpoints),
      secrets: merged(before.secrets, put.secrets, (item) => item.id, remove.secrets),
      configs: merged(before.configs, put.configs, (item) => item.id, remove.configs),
      isTold: before.isTold,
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

function merged<T>(
  before: ReadonlyMap<string, T>,
  put: readonly T[],
  keyOf: (item: T) => string,
  remove: readonly string[],
): ReadonlyMap<string, T> {
  const next = new Map(before);
  for (const key of remove) next.delete(key);
  for (const item of put) next.set(keyOf(item), item);
  return next;
}

function missing<T>(
  before: ReadonlyMap<string, T>,
  next: ReadonlyMap<string, T>,
): readonly string[] {
  return [...before.keys()].filter((key) => !next.has(key));
}

function changed<T>(before: ReadonlyMap<string, T>, next: ReadonlyMap<string, T>): readonly T[] {
  // Both come from the same writer, so equal values have equal text; a false difference only writes once more.
  return [...next].flatMap(([key, item]) =>
    JSON.stringify(before.get(key)) === JSON.stringify(item) ? [] : [item],
  );
}

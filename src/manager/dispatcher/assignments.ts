/** The assignments of one node as a value, and their difference from what it was sent. */
import type { Network } from "../../model/network.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { View } from "../../store/types.ts";
import type {
  AssignedTask,
  AssignmentSet,
  NetworkPeer,
  ServiceEndpoint,
} from "../../wire/session.ts";
import { ingressNetwork } from "../ingress.ts";
import {
  networkPeers,
  nodePeerKey,
  nodePeers,
  peerKey,
  serviceEndpoint,
  taskPeers,
} from "./assignments-peers.ts";

/** The rows of an assignment set, by id and key. */
export type Assignments = {
  readonly [K in keyof AssignmentSet]: ReadonlyMap<string, AssignmentSet[K][number]>;
};
/** An assignment set that its owner changes in place. */
export type MutableAssignments = {
  readonly [K in keyof AssignmentSet]: Map<string, AssignmentSet[K][number]>;
};

export interface AssignmentDiff {
  readonly put: AssignmentSet;
  readonly remove: { readonly [K in keyof AssignmentSet]: readonly string[] };
}

/** The parts of a node's assignments that may differ from what it was sent. */
export interface Stale {
  /** Its own tasks, what they read, or which networks it has. */
  own: boolean;
  /** Ids of rows whose endpoints may differ. */
  readonly tasks: Set<string>;
  readonly nodes: Set<string>;
  readonly services: Set<string>;
}
export function nothingStale(): Stale {
  return { own: false, tasks: new Set(), nodes: new Set(), services: new Set() };
}

/** True for a task whose node must not hear yet that it is to stop. */
export type IsHeld = (taskId: string) => boolean;

/** All that node `nodeId` needs: what is its own, and on its networks every endpoint and service. */
export function assignmentsFor(view: View, nodeId: string, isHeld: IsHeld): MutableAssignments {
  const have = { ...noTasks(), peers: new Map(), endpoints: new Map() };
  const diff = diffAssignments(have, view, nodeId, { ...nothingStale(), own: true }, isHeld);
  if (diff !== null) patch(have, diff);
  return have;
}

/** The network that every node has while a service publishes an ingress port; null: none. */
export function networkOfAll(view: View): Network | null {
  const ingress = ingressNetwork(view);
  if (ingress === null) return null;
  const published = view.table("services").by("network", ingress.id).next().done !== true;
  return published ? ingress : null;
}

type TasksAndNeeds = Pick<MutableAssignments, "tasks" | "networks" | "secrets" | "configs">;

function noTasks(): TasksAndNeeds {
  return { tasks: new Map(), networks: new Map(), secrets: new Map(), configs: new Map() };
}

/**
 * The node's tasks, ended ones too until their rows go (their logs and containers are kept as long), and the networks,
 * secrets and configs of those that run or will.
 */
function tasksAndNeedsOf(view: View, nodeId: string, isHeld: IsHeld): TasksAndNeeds {
  const set = noTasks();
  for (const task of view.table("tasks").by("node", nodeId)) {
    if (isBefore(task.status.state, "assigned")) continue;
    const over = isTerminal(task.status.state);
    const assigned = assignedTask(task);
    set.tasks.set(
      task.id,
      !over && isHeld(task.id) ? { ...assigned, desired: "running" } : assigned,
    );
    if (over) continue;
    for (const { networkId } of task.attachments) {
      const network = view.table("networks").get(networkId);
      if (network !== undefined) set.networks.set(networkId, network);
    }
    for (const { id } of task.spec.container.secrets) {
      const secret = view.table("secrets").get(id);
      if (secret !== undefined) set.secrets.set(id, secret);
    }
    for (const { id } of task.spec.container.configs) {
      const config = view.table("configs").get(id);
      if (config !== undefined) set.configs.set(id, config);
    }
  }
  const ofAll = networkOfAll(view);
  if (ofAll !== null) set.networks.set(ofAll.id, ofAll);
  return set;
}

/** The set as it is sent. */
export function setOf(have: Assignments): AssignmentSet {
  return {
    tasks: [...have.tasks.values()],
    networks: [...have.networks.values()],
    peers: [...have.peers.values()],
    endpoints: [...have.endpoints.values()],
    secrets: [...have.secrets.values()],
    configs: [...have.configs.values()],
  };
}

/** The difference between node `nodeId`'s assignments and `have`, in the stale parts only, so that the cost follows the change; null when nothing differs. */
export function diffAssignments(
  have: Assignments,
  view: View,
  nodeId: string,
  stale: Stale,
  isHeld: IsHeld,
): AssignmentDiff | null {
  const own = stale.own ? tasksAndNeedsOf(view, nodeId, isHeld) : have;
  const moved: Moved = {
    added: stale.own ? missing(own.networks, have.networks) : [],
    removed: stale.own ? missing(have.networks, own.networks) : [],
    now: own.networks,
  };
  const peers = diffPeers(have, view, stale, moved);
  const endpoints = diffEndpoints(have, view, stale, moved);
  const diff: AssignmentDiff = {
    put: {
      tasks: changed(have.tasks, own.tasks, isSameTask),
      networks: changed(have.networks, own.networks, isSameNetwork),
      peers: peers.put,
      endpoints: endpoints.put,
      // Their content never changes, and labels are no business of a node.
      secrets: changed(have.secrets, own.secrets, () => true),
      configs: changed(have.configs, own.configs, () => true),
    },
    remove: {
      tasks: missing(have.tasks, own.tasks),
      networks: moved.removed,
      peers: peers.remove,
      endpoints: endpoints.remove,
      secrets: missing(have.secrets, own.secrets),
      configs: missing(have.configs, own.configs),
    },
  };
  return isEmpty(diff) ? null : diff;
}

/** How the networks of a node change. */
interface Moved {
  readonly added: readonly string[];
  readonly removed: readonly string[];
  readonly now: ReadonlyMap<string, Network>;
}
interface Part<V> {
  readonly put: V[];
  readonly remove: string[];
}

function diffPeers(have: Assignments, view: View, stale: Stale, moved: Moved): Part<NetworkPeer> {
  const part: Part<NetworkPeer> = { put: [], remove: [] };
  const kept = [...moved.now.keys()].filter((id) => have.networks.has(id));
  const compare = (wanted: readonly NetworkPeer[], keys: readonly string[]): void => {
    const found = new Map(wanted.map((peer) => [peer.key, peer]));
    for (const key of keys) {
      const old = have.peers.get(key);
      const now = found.get(key);
      if (now === undefined) {
        if (old !== undefined) part.remove.push(key);
      } else if (old === undefined || !isSamePeer(old, now)) part.put.push(now);
    }
  };
  for (const id of stale.tasks) {
    const task = view.table("tasks").get(id);
    const wanted = task === undefined ? [] : taskPeers(task, view);
    compare(
      wanted,
      kept.map((networkId) => peerKey(networkId, id)),
    );
  }
  const ingress = stale.nodes.size === 0 ? undefined : kept.find((id) => isIngress(moved, id));
  for (const id of ingress === undefined ? [] : stale.nodes) {
    const node = view.table("nodes").get(id);
    const wanted = node === undefined || ingress === undefined ? [] : nodePeers(node, ingress);
    compare(wanted, ingress === undefined ? [] : [nodePeerKey(ingress, id)]);
  }
  for (const id of moved.added) {
    const network = moved.now.get(id);
    if (network !== undefined) part.put.push(...networkPeers(network, view));
  }
  if (moved.removed.length > 0) {
    for (const { key, networkId } of have.peers.values()) {
      if (moved.removed.includes(networkId)) part.remove.push(key);
    }
  }
  return part;
}

function isIngress({ now }: Moved, networkId: string): boolean {
  return now.get(networkId)?.spec.ingress === true;
}

function diffEndpoints(
  have: Assignments,
  view: View,
  stale: Stale,
  moved: Moved,
): Part<ServiceEndpoint> {
  const part: Part<ServiceEndpoint> = { put: [], remove: [] };
  const ids = new Set(stale.services);
  for (const networkId of moved.added) {
    for (const { id } of view.table("services").by("network", networkId)) ids.add(id);
  }
  if (moved.removed.length > 0) {
    for (const { key, virtualAddresses } of have.endpoints.values()) {
      if (virtualAddresses.some(({ networkId }) => moved.removed.includes(networkId))) ids.add(key);
    }
  }
  for (const id of ids) {
    const service = view.table("services").get(id);
    const now = service === undefined ? null : serviceEndpoint(service, moved.now);
    const old = have.endpoints.get(id);
    if (now === null) {
      if (old !== undefined) part.remove.push(id);
    } else if (old === undefined || !isSamePlain(old, now)) part.put.push(now);
  }
  return part;
}

/** Does `diff` to `have`, as the node does on receiving it. */
export function patch(have: MutableAssignments, { put, remove }: AssignmentDiff): void {
  patchMap(have.tasks, put.tasks, (item) => item.id, remove.tasks);
  patchMap(have.networks, put.networks, (item) => item.id, remove.networks);
  patchMap(have.peers, put.peers, (item) => item.key, remove.peers);
  patchMap(have.endpoints, put.endpoints, (item) => item.key, remove.endpoints);
  patchMap(have.secrets, put.secrets, (item) => item.id, remove.secrets);
  patchMap(have.configs, put.configs, (item) => item.id, remove.configs);
}

function patchMap<V>(
  have: Map<string, V>,
  put: readonly V[],
  keyOf: (item: V) => string,
  remove: readonly string[],
): void {
  for (const key of remove) have.delete(key);
  for (const item of put) have.set(keyOf(item), item);
}

/** A task as its node sees it; kept by row, so that it is made once however often it is asked for. */
function assignedTask(task: Task): AssignedTask {
  const found = assigned.get(task);
  if (found !== undefined) return found;
  const made: AssignedTask = {
    id: task.id,
    serviceId: task.serviceId,
    serviceName: task.serviceName,
    slot: task.slot,
    ...(task.jobIteration === undefined ? {} : { jobIteration: task.jobIteration }),
    nodeId: task.nodeId ?? "",
    spec: task.spec,
    desired: desiredOnNode(task),
    attachments: task.attachments,
    serviceLabels: task.serviceLabels,
    hostPorts: task.hostPorts,
    genericResources: task.genericResources,
    ...(task.attached === undefined ? {} : { attached: task.attached }),
  };
  assigned.set(task, made);
  return made;
}
const assigned = new WeakMap<Task, AssignedTask>();

/** The node of a suspended task leaves it as it is: it neither stops it nor starts it. */
function desiredOnNode(task: Task): Task["desired"] {
  if (!isSuspended(task)) return task.desired;
  return task.status.state === "running" ? "running" : "ready";
}

/** The spec, name and slot of a task never change. */
function isSameTask(have: AssignedTask, want: AssignedTask): boolean {
  return (
    have === want ||
    (have.desired === want.desired && isSamePlain(have.attachments, want.attachments))
  );
}

/** The cursor and the versions are the managers' own affair: they change with each address given out. */
export function isSameNetwork(have: Network, want: Network): boolean {
  return (
    have === want ||
    (have.vni === want.vni &&
      have.subnet === want.subnet &&
      have.gateway === want.gateway &&
      have.mtu === want.mtu &&
      have.ipv6?.subnet === want.ipv6?.subnet &&
      isSamePlain(have.spec, want.spec))
  );
}

function isSamePeer(have: NetworkPeer, want: NetworkPeer): boolean {
  return (
    have === want ||
    (have.nodeId === want.nodeId &&
      have.nodeAddress === want.nodeAddress &&
      have.address === want.address &&
      have.mac === want.mac &&
      have.named === want.named &&
      have.serviceName === want.serviceName &&
      have.hostname === want.hostname &&
      have.containerName === want.containerName &&
      isSamePlain(have.aliases, want.aliases))
  );
}

export function isSamePlain(a: unknown, b: unknown): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

function changed<V>(
  have: ReadonlyMap<string, V>,
  want: ReadonlyMap<string, V>,
  isSame: (a: V, b: V) => boolean,
): V[] {
  const found: V[] = [];
  for (const [key, wanted] of want) {
    const old = have.get(key);
    if (old === undefined || !isSame(old, wanted)) found.push(wanted);
  }
  return found;
}

function missing(have: ReadonlyMap<string, unknown>, want: ReadonlyMap<string, unknown>): string[] {
  return [...have.keys()].filter((key) => !want.has(key));
}

function isEmpty({ put, remove }: AssignmentDiff): boolean {
  return [...Object.values(put), ...Object.values(remove)].every((list) => list.length === 0);
}

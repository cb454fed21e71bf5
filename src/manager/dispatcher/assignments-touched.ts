/** The nodes that a row's change concerns, and which part of their assignments it makes stale. */
import type { Network } from "../../model/network.ts";
import type { Node } from "../../model/node.ts";
import type { Service } from "../../model/service.ts";
import { isSuspended, type Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { Change, View } from "../../store/types.ts";
import { ingressNetwork } from "../ingress.ts";
import { isSameNetwork, isSamePlain, type Stale } from "./assignments.ts";
import { dataPathAddress, getIngressPorts, isServing } from "./assignments-peers.ts";

/** Endpoints that may differ, for every node that has one of their networks. */
export interface TouchedEndpoints {
  readonly of: Exclude<keyof Stale, "own">;
  readonly id: string;
  readonly networkIds: readonly string[];
}
export interface Touched {
  /** Nodes whose own tasks or networks may differ. */
  readonly nodes: readonly string[];
  readonly endpoints: readonly TouchedEndpoints[];
  /** Networks that differ, for every node that has them. */
  readonly networks: readonly string[];
}
const untouched: Touched = { nodes: [], endpoints: [], networks: [] };

/** The nodes, endpoints and networks that `change` concerns; `view` is the one behind it. */
export function touchedBy(change: Change, view: View): Touched {
  switch (change.table) {
    case "tasks":
      return touchedByTask(change.before, change.after);
    case "nodes":
      return touchedByNode(change.before, change.after, view);
    case "services":
      return touchedByService(change.before, change.after);
    case "networks":
      return touchedByNetwork(change.before, change.after);
    default:
      return untouched;
  }
}

function touchedByTask(before: Task | null, after: Task | null): Touched {
  const nodes = new Set<string>();
  if (!isSameForItsNode(before, after)) {
    if (before?.nodeId) nodes.add(before.nodeId);
    if (after?.nodeId) nodes.add(after.nodeId);
  }
  const task = after ?? before;
  if (task === null || isSameForPeers(before, after)) return { ...untouched, nodes: [...nodes] };
  const attachments = [...(before?.attachments ?? []), ...(after?.attachments ?? [])];
  return { ...untouched, nodes: [...nodes], endpoints: touchedOn("tasks", task.id, attachments) };
}

function touchedByNode(before: Node | null, after: Node | null, view: View): Touched {
  const node = after ?? before;
  if (node === null) return untouched;
  const endpoints: TouchedEndpoints[] = [];
  const moved =
    before === null || after === null || dataPathAddress(before) !== dataPathAddress(after);
  const isRenamed = before?.description?.hostname !== after?.description?.hostname;
  if (moved || isRenamed || (before.state === "down") !== (after.state === "down")) {
    for (const task of view.table("tasks").by("node", node.id)) {
      endpoints.push(...touchedOn("tasks", task.id, task.attachments));
    }
  }
  const ingress = ingressNetwork(view);
  if (ingress !== null && (moved || before.ingressAddress !== after.ingressAddress)) {
    endpoints.push({ of: "nodes", id: node.id, networkIds: [ingress.id] });
  }
  return { ...untouched, endpoints };
}

function touchedByService(before: Service | null, after: Service | null): Touched {
  const service = after ?? before;
  if (service === null || isSamePlain(reachOf(before), reachOf(after))) return untouched;
  const addresses = [before, after].flatMap((row) => row?.endpoint?.virtualAddresses ?? []);
  return { ...untouched, endpoints: touchedOn("services", service.id, addresses) };
}

/** All that nodes are told of a service. */
function reachOf(service: Service | null): readonly unknown[] {
  return service === null
    ? []
    : [service.endpoint, service.spec.task.networks, getIngressPorts(service)];
}

function touchedByNetwork(before: Network | null, after: Network | null): Touched {
  const network = after ?? before;
  const same = before !== null && after !== null && isSameNetwork(before, after);
  return network === null || same ? untouched : { ...untouched, networks: [network.id] };
}

function touchedOn(
  of: TouchedEndpoints["of"],
  id: string,
  addresses: readonly { readonly networkId: string }[],
): readonly TouchedEndpoints[] {
  const networkIds = [...new Set(addresses.map(({ networkId }) => networkId))];
  return networkIds.length === 0 ? [] : [{ of, id, networkIds }];
}

/** Where in its life a task is, as far as others care: not placed, on its way, serving, over. */
function phaseOf(task: Task): number {
  const { state } = task.status;
  if (isBefore(state, "assigned")) return 0;
  if (isTerminal(state)) return 3;
  return isServing(task) ? 2 : 1;
}

function isSameForPeers(before: Task | null, after: Task | null): boolean {
  if (before === null || after === null) return before === after;
  return (
    before.nodeId === after.nodeId &&
    isSamePlain(before.attachments, after.attachments) &&
    phaseOf(before) === phaseOf(after)
  );
}

function isSameForItsNode(before: Task | null, after: Task | null): boolean {
  if (before === null || after === null) return before === after;
  return (
    before.nodeId === after.nodeId &&
    before.desired === after.desired &&
    isSuspended(before) === isSuspended(after) &&
    isSamePlain(before.attachments, after.attachments) &&
    isTerminal(before.status.state) === isTerminal(after.status.state) &&
    isBefore(before.status.state, "assigned") === isBefore(after.status.state, "assigned")
  );
}

/** The allocator: gives services their endpoints and new tasks their addresses, and makes those pending that have all they need. */

import type { InstantMs } from "../../lib/clock.ts";
import { needsEndpointAllocation, publishesIngress } from "../../model/endpoint.ts";
import type { Service } from "../../model/service.ts";
import type { NetworkAttachmentSpec, Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, Change, View } from "../../store/types.ts";
import type { Controller, Decision } from "../controller.ts";
import { ingressNetwork } from "../ingress.ts";
import { endpointFor } from "./endpoints.ts";
import { NetworkAddresses } from "./network-addresses.ts";
import { PublishedPorts } from "./published-ports.ts";

/** Tasks that one decision gives addresses to; more are taken up by the next one. */
const tasksPerDecisionMax = 400;
/** Characters of JSON of all rows of one decision: they may have to go in one group, and a group in one log entry (manager/limits.ts entryBytesMax). */
const decisionCharactersMax: number = 512 * 1024;

/** There is one key: all that waits is looked at together, because it may share networks. */
const everything = "addresses";

export const allocatorController: Controller = {
  name: "allocator",
  keysForChange: (change, view) => (matters(change, view) ? [everything] : []),
  keysAtStart: () => [everything],
  reconcile: (_key, view, now): Decision => decide(view, now),
};

/** Something came to wait, an address or a port came free while something waits, or a network changed under it. */
function matters(change: Change, view: View): boolean {
  if (change.table === "tasks") {
    const { before, after } = change;
    if (after?.status.state === "new") return !isOnlyTold(before, after);
    return holdsAddress(before) && !holdsAddress(after) && someWait(view);
  }
  if (change.table === "services") {
    const { before, after } = change;
    if (after !== null && needsEndpointAllocation(after)) return true;
    return before?.endpoint !== after?.endpoint && someWait(view);
  }
  if (change.table === "nodes") {
    return change.before?.ingressAddress != null && change.after === null && someWait(view);
  }
  if (change.table !== "networks") return false;
  // Where the next search starts is the allocator's own business.
  return change.before?.subnet !== change.after?.subnet && someWait(view);
}

/** True when a task that waited for an address waits on, with another reason at most. */
function isOnlyTold(before: Task | null, after: Task): boolean {
  return before?.status.state === "new" && before.desired === after.desired;
}

function someWait(view: View): boolean {
  const newTasks = view.table("tasks").by("state", "new");
  const services = view.table("services").by("lacks-endpoint", "yes");
  return newTasks.next().done !== true || services.next().done !== true;
}

/** An address is free again as soon as its task's row is gone or its process is over. */
function holdsAddress(task: Task | null): boolean {
  return task !== null && task.attachments.length > 0 && !isTerminal(task.status.state);
}

function decide(view: View, now: InstantMs): Decision {
  const addresses = new NetworkAddresses(view);
  const bundles = new Bundles();
  const told: ActionGroup[] = [];
  const services = giveEndpoints(view, addresses, bundles);
  let given = 0;
  let { characters } = services;
  for (const task of view.table("tasks").by("state", "new")) {
    // A task that is to stop before it was placed needs no address.
    if (!isBefore(task.desired, "complete")) continue;
    if (given === tasksPerDecisionMax || characters >= decisionCharactersMax) break;
    const service = view.table("services").get(task.serviceId);
    const reason = services.waiting.get(task.serviceId);
    // Its endpoint is being written: the task is looked at once that is there.
    if (reason === undefined && service !== undefined && needsEndpointAllocation(service)) continue;
    const result =
      reason === undefined ? addresses.attach(networksOf(task, service, view)) : { reason };
    if ("reason" in result) {
      if (task.status.error !== result.reason) told.push([waiting(task, result.reason, now)]);
      continue;
    }
    given++;
    characters += JSON.stringify(task).length;
    const networkIds = result.attachments.map((attachment) => attachment.networkId);
    bundles.add(networkIds, pending({ ...task, attachments: result.attachments }, now));
  }
  const isCutShort = given === tasksPerDecisionMax || characters >= decisionCharactersMax;
  return { groups: [...told, ...bundles.groups(addresses)], requeueAt: isCutShort ? now : null };
}

/** Of each service that waits on, why; and how much was written for the others. */
interface Services {
  readonly waiting: ReadonlyMap<string, string>;
  readonly characters: number;
}

function giveEndpoints(view: View, addresses: NetworkAddresses, bundles: Bundles): Services {
  const ports = new PublishedPorts(view);
  const waiting = new Map<string, string>();
  let characters = 0;
  for (const service of view.table("services").by("lacks-endpoint", "yes")) {
    if (characters >= decisionCharactersMax) break;
    const result = endpointFor(service, view, addresses, ports);
    if (result.kind === "waits") {
      waiting.set(service.id, result.reason);
      continue;
    }
    const { endpoint, networkIds } = result;
    characters += JSON.stringify(service).length;
    bundles.add(networkIds, updateRow("services", service, { endpoint }));
  }
  return { waiting, characters };
}

/** The networks of a task: first the ingress network where its service is published on every node. */
function networksOf(
  task: Task,
  service: Service | undefined,
  view: View,
): readonly NetworkAttachmentSpec[] {
  if (service === undefined || !publishesIngress(service.spec)) return task.spec.networks;
  const ingress = ingressNetwork(view);
  // Its service has an address there, so it is there.
  return ingress === null
    ? task.spec.networks
    : [{ target: ingress.id, aliases: [] }, ...task.spec.networks];
}

function pending(task: Task, now: InstantMs): Action {
  const status = {
    ...task.status,
    state: "pending",
    message: "pending task scheduling",
    error: null,
    at: now,
    appliedAt: now,
  } as const;
  return updateRow("tasks", task, { status });
}

function waiting(task: Task, reason: string, now: InstantMs): Action {
  const message = "waiting for an address";
  const status = { ...task.status, message, error: reason, appliedAt: now };
  return updateRow("tasks", task, { status });
}

interface Bundle {
  readonly networkIds: Set<string>;
  readonly actions: Action[];
}

/** Actions by what must be written with them: those that touch one network, directly or through a third, go together; those that touch none go alone. */
class Bundles {
  readonly #alone: Bundle[] = [];
  readonly #byNetwork = new Map<string, Bundle>();

  add(networkIds: readonly string[], action: Action): void {
    if (networkIds.length === 0) {
      this.#alone.push({ networkIds: new Set(), actions: [action] });
      return;
    }
    const touched = new Set(networkIds.flatMap((id) => this.#byNetwork.get(id) ?? []));
    const [bundle = { networkIds: new Set<string>(), actions: [] }, ...others] = touched;
    for (const other of others) {
      for (const id of other.networkIds) bundle.networkIds.add(id);
      for (const earlier of other.actions) bundle.actions.push(earlier);
    }
    for (const id of networkIds) bundle.networkIds.add(id);
    bundle.actions.push(action);
    for (const id of bundle.networkIds) this.#byNetwork.set(id, bundle);
  }

  /** One group for each bundle, with the rows of its networks: they keep two leaders, or two entries under way, from giving one address twice. */
  groups(addresses: NetworkAddresses): readonly ActionGroup[] {
    return [...this.#alone, ...new Set(this.#byNetwork.values())].map(({ networkIds, actions }) => [
      ...addresses.cursorsOf(networkIds),
      ...actions,
    ]);
  }
}

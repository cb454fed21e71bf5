/** Selects the logs that a request covers. Managers and nodes apply the same selector. */
import { ownsStack } from "../../access/model/user.ts";
import { listedNamesMax } from "./limits.ts";
import type { LoggedTask } from "./task-log.ts";

/** A null field selects everything. */
export interface LogSelector {
  readonly stack: string | null;
  /** The IDs and lowercase names of services. */
  readonly services: readonly string[] | null;
  readonly taskId: string | null;
  /** The ID or the host name of a node. */
  readonly node: string | null;
  /** The name under which `node` was requested. A node that joins again keeps it, but gets a new ID. */
  readonly nodeName?: string;
  readonly rights: LogRights | null;
}

/** The read permissions of a user with access to only some stacks. */
export interface LogRights {
  /** A service that exists is judged by its current stack, as for `docker service logs`. */
  readonly visibleServiceIds: readonly string[];
  readonly hiddenServiceIds: readonly string[];
  /**
   * The log of a removed service requires that the user had its stack when the task was created.
   * Otherwise a new stack would inherit the logs of an earlier one with the same name.
   */
  readonly stacks: readonly { readonly pattern: string; readonly sinceMs: number }[];
}

export function createTaskFilter(selector: LogSelector): (task: LoggedTask) => boolean {
  const { stack, services, taskId, node, nodeName = node, rights } = selector;
  const mayRead = rights === null ? () => true : createRightsFilter(rights);
  return (task) =>
    (stack === null || task.stack === stack) &&
    (taskId === null || task.id === taskId) &&
    (node === null || task.nodeId === node || task.nodeName === nodeName) &&
    (services === null || listReferences(task).some((name) => services.includes(name))) &&
    mayRead(task);
}

/** What one node has of the selected logs. It tells a mistyped name from one without matching lines. */
export interface LogInventory {
  readonly hasLogs: boolean;
  /** The entries of `LogSelector.services` for which the node has a log. */
  readonly knownServices: readonly string[];
  /** The stacks of the logs, for the audit log. Earlier releases do not send them. */
  readonly stacks?: readonly string[];
  /** The names of their services. Earlier releases do not send them. */
  readonly serviceNames?: readonly string[];
}

export function createInventory(
  { services }: LogSelector,
  logs: readonly { readonly task: LoggedTask }[],
): LogInventory {
  const known = new Set(logs.flatMap(({ task }) => listReferences(task)));
  return {
    hasLogs: logs.length > 0,
    stacks: [...new Set(logs.map(({ task }) => task.stack))],
    serviceNames: listNames(logs.map(({ task }) => task.serviceName)),
    knownServices: services?.filter((name) => known.has(name)) ?? [],
  };
}

export function listNames(names: readonly string[]): readonly string[] {
  return [...new Set(names)]
    .filter((name) => name !== "")
    .slice(0, listedNamesMax)
    .sort();
}

/** Returns the values of `LogSelector.services` that select the task. */
function listReferences(task: LoggedTask): readonly string[] {
  return [task.serviceId, task.serviceName.toLowerCase()];
}

function createRightsFilter(rights: LogRights): (task: LoggedTask) => boolean {
  const [visible, hidden] = [new Set(rights.visibleServiceIds), new Set(rights.hiddenServiceIds)];
  return ({ serviceId, stack, createdAtMs }) =>
    visible.has(serviceId) ||
    (!hidden.has(serviceId) &&
      rights.stacks.some(
        ({ pattern, sinceMs }) => createdAtMs >= sinceMs && ownsStack({ stacks: [pattern] }, stack),
      ));
}

/** Turns the names in a request and the caller's rights into a selector for the nodes. */

import type { LogScope } from "../../../backend/logs.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import { restrictView } from "../../access/control/visibility.ts";
import {
  deny,
  formatStacks,
  getGrantTime,
  getStack,
  ownsLabels,
  ownsStack,
  type UserSpec,
} from "../../access/model/user.ts";
import { namedServicesMax } from "../model/limits.ts";
import type { LogInventory, LogRights, LogSelector } from "../model/selector.ts";

export interface LogSelection {
  readonly selector: LogSelector;
  /** The references that name no existing service. They may name removed ones. */
  readonly unknownServices: readonly string[];
  /** The same for the stack, the task and the node, as in "stack shop". */
  readonly unknownOthers: readonly string[];
  /** The stacks of the named services and of the named task, even if the user cannot see them. */
  readonly stacks: readonly string[];
  /** True if the request names a service or a task that exists and is hidden from the user. */
  readonly isRefused: boolean;
}

/** `view` has all rows. `user` is null for an admin. */
export function selectLogs(view: View, user: UserSpec | null, scope: LogScope): LogSelection {
  const { stack, services } = scope;
  if (services.length > namedServicesMax) {
    throw failure("invalid", `selecting logs: name at most ${namedServicesMax} services`);
  }
  if (user !== null && stack !== null && !ownsStack(user, stack)) {
    const attempt = `access the logs of stack ${stack}: the user's stacks are ${formatStacks(user)}`;
    throw deny(user, "stack", attempt);
  }
  const visible = user === null ? view : restrictView(view, user);
  const ids = services.map((reference) => findId(visible, "services", reference));
  const names = services.map((reference) => reference.toLowerCase());
  const taskId = scope.task && findId(visible, "tasks", scope.task);
  const nodeId = scope.node && findId(visible, "nodes", scope.node);
  const isStackUnknown = stack !== null && visible.table("services").by("stack", stack).next().done;
  const named = [
    ...services.map((reference, index) => ids[index] ?? findExactId(view, reference)),
    view.table("tasks").get(taskId ?? scope.task ?? "")?.serviceId,
  ].flatMap((id) => view.table("services").get(id ?? "") ?? []);
  return {
    stacks: named.flatMap(({ spec }) => getStack(spec.labels) ?? []),
    isRefused: named.some(({ id }) => visible.table("services").get(id) === undefined),
    selector: {
      stack,
      services: names.length === 0 ? null : [...names, ...ids.filter((id) => id !== null)],
      taskId: taskId ?? scope.task,
      node: nodeId ?? scope.node,
      ...(scope.node !== null && { nodeName: scope.node }),
      rights: user && describeRights(view, user),
    },
    unknownServices: services.filter((_, index) => ids[index] === null),
    unknownOthers: [
      ...(isStackUnknown ? [`stack ${stack}`] : []),
      ...(scope.task && taskId === null ? [`task ${scope.task}`] : []),
      ...(scope.node && nodeId === null ? [`node ${scope.node}`] : []),
    ],
  };
}

/** Returns the error for a name that neither the swarm nor any archive has, or null. */
export function findUnknownName(
  { unknownServices, unknownOthers }: LogSelection,
  inventories: readonly LogInventory[],
): Error | null {
  const [other] = inventories.some(({ hasLogs }) => hasLogs) ? [] : unknownOthers;
  if (other !== undefined) {
    return failure("not-found", `${other} not found, and no node has such logs`);
  }
  const service = unknownServices.find((name) =>
    inventories.every(({ knownServices }) => !knownServices.includes(name.toLowerCase())),
  );
  if (service === undefined) return null;
  const advice = service.includes(".")
    ? "select a task with --task ID"
    : "select a stack with --stack";
  return failure("not-found", `service ${service} not found, and no node has its logs; ${advice}`);
}

function describeRights(view: View, user: UserSpec): LogRights {
  const [row] = view.table("users").by("name", user.name);
  const services = [...view.table("services").all()];
  const listIds = (isVisible: boolean) =>
    services.filter(({ spec }) => ownsLabels(user, spec.labels) === isVisible).map(({ id }) => id);
  const stacks = row?.spec.stacks.map((pattern) => ({
    pattern,
    sinceMs: getGrantTime(row, pattern),
  }));
  return {
    visibleServiceIds: listIds(true),
    hiddenServiceIds: listIds(false),
    stacks: stacks ?? [],
  };
}

/** A prefix of an ID is not looked up, because its error could reveal hidden services. */
function findExactId(view: View, reference: string): string {
  const [service] = view.table("services").by("name", reference.toLowerCase());
  return service?.id ?? reference;
}

function findId(view: View, table: "services" | "tasks" | "nodes", reference: string) {
  try {
    return lookUp(view, table, reference).id;
  } catch (error) {
    if (error instanceof ShoalError && error.code === "not-found") return null;
    throw error;
  }
}

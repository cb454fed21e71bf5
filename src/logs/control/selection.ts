/** Turns the names in a request and the caller's rights into a selector for the nodes. */
import { ownsLabels, restrictView } from "../../access/control/visibility.ts";
import { deny, formatStacks, ownsStack, type UserSpec } from "../../access/model/user.ts";
import type { LogScope } from "../../backend/logs.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import type { View } from "../../store/types.ts";
import { namedServicesMax } from "../model/limits.ts";
import type { LogRights, LogSelector } from "../model/selector.ts";

export interface LogSelection {
  readonly selector: LogSelector;
  /** The references that name no existing service. They may name removed ones. */
  readonly unknownServices: readonly string[];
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
  return {
    selector: {
      stack,
      services: names.length === 0 ? null : [...names, ...ids.filter((id) => id !== null)],
      taskId: scope.task && (findId(visible, "tasks", scope.task) ?? scope.task),
      node: scope.node && (findId(visible, "nodes", scope.node) ?? scope.node),
      rights: user && describeRights(view, user),
    },
    unknownServices: services.filter((_, index) => ids[index] === null),
  };
}

function describeRights(view: View, user: UserSpec): LogRights {
  const [row] = view.table("users").by("name", user.name);
  const services = [...view.table("services").all()];
  const listIds = (isVisible: boolean) =>
    services.filter(({ spec }) => ownsLabels(user, spec.labels) === isVisible).map(({ id }) => id);
  const stacks = row?.spec.stacks.map((pattern) => ({
    pattern,
    sinceMs: row.addedStacks?.find(({ name }) => name === pattern)?.addedAt ?? row.meta.createdAt,
  }));
  return {
    visibleServiceIds: listIds(true),
    hiddenServiceIds: listIds(false),
    stacks: stacks ?? [],
  };
}

function findId(view: View, table: "services" | "tasks" | "nodes", reference: string) {
  try {
    return lookUp(view, table, reference).id;
  } catch (error) {
    if (error instanceof ShoalError && error.code === "not-found") return null;
    throw error;
  }
}

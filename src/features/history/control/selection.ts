/** Decides which series and events a query covers, and which of them its caller may see. */

import type { HistoryScope } from "../../../backend/history.ts";
import type { View } from "../../../store/types.ts";
import { findGrantTime, restrictView } from "../../access/control/visibility.ts";
import { deny, formatStacks, getStack, ownsStack, type UserSpec } from "../../access/model/user.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import type { HistoryEvent, Subject } from "../model/batch.ts";

/** A shorter prefix of an ID could be the name of a removed service. */
const shortIdLength = 8;

export interface Selected {
  /** The stack that the subject belongs to now. */
  readonly stack: string;
  /** The caller may not see what was measured before this time. */
  readonly since: number;
}

export interface Selection {
  series(subject: Omit<Subject, "detail">): Selected | null;
  hasEvent(event: HistoryEvent): boolean;
}

/**
 * As with logs, an object that exists is judged by its current stack. Of a removed one, a user sees
 * only the time since the user was given the stack, because the name may have been another team's.
 * `view` returns all current rows, which change during a query. `user` is null for an admin.
 */
export function select(view: () => View, user: UserSpec | null, named: HistoryScope): Selection {
  const scope = { ...named, service: named.service && expandId(view(), user, named.service) };
  if (user !== null && scope.stack !== null && !ownsStack(user, scope.stack)) {
    throw deny(
      user,
      "stack",
      `read the metrics of stack ${scope.stack}: the user's stacks are ${formatStacks(user)}`,
    );
  }
  const series: Selection["series"] = (subject) => {
    const current = findCurrentStack(view(), subject);
    const stack = current ?? subject.stack;
    if (scope.stack !== null && stack !== scope.stack) return null;
    if (
      scope.service !== null &&
      subject.id !== scope.service &&
      subject.name.toLowerCase() !== scope.service.toLowerCase()
    )
      return null;
    if (user === null) return { stack, since: 0 };
    return ownsStack(user, stack)
      ? { stack, since: current === null ? findGrantTime(view(), user, stack) / 1000 : 0 }
      : null;
  };
  return {
    series,
    hasEvent({ serviceId: id, Service: name, Stack: stack, Time, Kind }) {
      if (id !== "")
        return Time >= (series({ kind: "service", id, name, stack })?.since ?? Infinity);
      // The trouble of a node or of the swarm can slow any service, so it passes the filters.
      if (stack === "") return user === null || Kind === "node";
      const services = [...view().table("services").by("stack", stack)];
      const isNamed = services.some(
        (one) => one.id === scope.service || one.spec.name === scope.service,
      );
      if ((scope.stack ?? stack) !== stack || (scope.service !== null && !isNamed)) return false;
      if (user === null) return true;
      const rows = [...services, ...view().table("stackRevisions").by("stack", stack)];
      const isOfPresentStack = rows.some(({ meta }) => meta.createdAt / 1000 <= Time);
      return (
        ownsStack(user, stack) &&
        (isOfPresentStack || Time >= findGrantTime(view(), user, stack) / 1000)
      );
    },
  };
}

/** Returns null if the object no longer exists. */
function findCurrentStack(view: View, { kind, id }: Pick<Subject, "kind" | "id">): string | null {
  if (kind === "node") return "";
  if (kind === "volume") {
    const volume = view.table("volumes").get(id);
    return volume === undefined ? null : (getVolumeStack(view, volume) ?? "");
  }
  const service = view.table("services").get(id);
  return service === undefined ? null : (getStack(service.spec.labels) ?? "");
}

/** Returns the ID of which `reference` is a prefix, unless it is a name. A name also covers removed services. */
function expandId(view: View, user: UserSpec | null, reference: string): string {
  const services = (user === null ? view : restrictView(view, user)).table("services");
  const [match, another] = reference.length < shortIdLength ? [] : services.withIdPrefix(reference);
  return match === undefined || another !== undefined ? reference : match.id;
}

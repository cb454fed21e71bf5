/** Decides which records of the access logs a caller receives. */

import { failure } from "../../../lib/errors.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import { restrictView } from "../../access/control/visibility.ts";
import { deny, getGrantTime, getStack, ownsStack, type UserSpec } from "../../access/model/user.ts";
import { type AccessLogRecord, compileLogScope, type LogScope } from "../model/access-log.ts";
import type { AccessLogEntry } from "../model/proxy.ts";

/** The names are part of a URL, which the nodes limit to 16 KiB. */
const namesLengthMax = 12_000;

export interface LogSelection {
  readonly scope: LogScope;
  /** Returns what the caller may see of a record, or null. */
  present(record: AccessLogRecord): AccessLogRecord | null;
}

export function selectLogs(
  view: View,
  user: UserSpec | null,
  reference: string | null,
  isProxy: boolean,
  stack?: string,
): LogSelection {
  if (isProxy && user !== null) {
    throw deny(user, "role admin", "read the proxy's messages: this requires the role admin");
  }
  if (isProxy && (reference ?? stack) !== undefined) {
    throw failure("invalid", "the proxy's messages belong to no service; omit the service");
  }
  if (user === null && (reference ?? stack) === undefined)
    return { scope: { services: null }, present: (record) => record };
  const visible = user === null ? view : restrictView(view, user);
  const table = visible.table("services");
  const candidates =
    reference !== null
      ? [lookUp(visible, "services", reference)]
      : [...(stack === undefined ? table.by("routed", "yes") : table.by("stack", stack))];
  const rows = candidates.filter(
    ({ spec }) => stack === undefined || getStack(spec.labels) === stack,
  );
  if (stack !== undefined && rows.length === 0) {
    if (reference !== null) throw failure("not-found", `the service is not in stack ${stack}`);
    const hasHistory = view.table("stackRevisions").count("stack", stack) > 0;
    if (!hasHistory || (user !== null && !ownsStack(user, stack)))
      throw failure("not-found", `stack ${stack} not found`);
  }
  const createdAt = new Map(rows.map(({ spec, meta }) => [spec.name, meta.createdAt]));
  const services = [...createdAt.keys()];
  const stacks = stack === undefined ? (user?.stacks ?? []) : [stack];
  if ([...services, ...stacks].join(" ").length > namesLengthMax) {
    throw failure("invalid", `reading the logs of ${services.length} services: name one of them`);
  }
  const scope = { services, ...(reference === null && { stacks }) };
  const isInScope = compileLogScope(scope);
  const mayRead = user === null ? () => true : compileRights(view, user, createdAt);
  return {
    scope,
    present(record) {
      // The cause can name the node's files.
      if ("Error" in record)
        return user === null ? record : { ...record, Error: "an admin can see the cause" };
      if (!("Request" in record)) return null;
      const { Request, Time } = record;
      return isInScope(Request) && mayRead(Request, Date.parse(Time)) ? record : null;
    },
  };
}

/** An earlier stack or service of the same name may have been another team's. */
function compileRights(view: View, user: UserSpec, createdAt: ReadonlyMap<string, number>) {
  const grants = [...view.table("users").by("name", user.name)].flatMap((row) =>
    row.spec.stacks.map((pattern) => ({ stacks: [pattern], since: getGrantTime(row, pattern) })),
  );
  return ({ service, stack }: AccessLogEntry, at: number): boolean => {
    if (stack !== undefined && !ownsStack(user, stack)) return false;
    if (at >= (createdAt.get(service) ?? Number.POSITIVE_INFINITY)) return true;
    return grants.some((grant) => at >= grant.since && ownsStack(grant, stack));
  };
}

/** Decides which records of the access logs a caller receives. */

import { failure } from "../../../lib/errors.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import { restrictView } from "../../access/control/visibility.ts";
import { deny, getStack, type UserSpec } from "../../access/model/user.ts";
import type { AccessLogRecord } from "../model/access-log.ts";

/** The names are part of a URL, which the nodes limit to 16 KiB. */
const serviceNamesLengthMax = 12_000;

export interface LogSelection {
  /** The names of the services, or null for all requests. */
  readonly services: readonly string[] | null;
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
    return { services: null, present: (record) => record };
  const visible = user === null ? view : restrictView(view, user);
  const table = visible.table("services");
  const candidates =
    reference !== null
      ? [lookUp(visible, "services", reference)]
      : [...(stack === undefined ? table.by("routed", "yes") : table.by("stack", stack))];
  const rows = candidates.filter(
    ({ spec }) => stack === undefined || getStack(spec.labels) === stack,
  );
  if (stack !== undefined && rows.length === 0)
    throw failure(
      "not-found",
      reference === null ? `stack ${stack} not found` : `the service is not in stack ${stack}`,
    );
  const createdAt = new Map(rows.map(({ spec, meta }) => [spec.name, meta.createdAt]));
  const services = [...createdAt.keys()];
  if (services.join(" ").length > serviceNamesLengthMax) {
    throw failure("invalid", `reading the logs of ${services.length} services: name one of them`);
  }
  return {
    services,
    present(record) {
      if (user === null) return record;
      // The cause can name the node's files.
      if ("Error" in record) return { ...record, Error: "an admin can see the cause" };
      // An earlier service of the same name may have been an admin's.
      const since = "Request" in record ? createdAt.get(record.Request?.service) : undefined;
      return since !== undefined && Date.parse(record.Time) >= since ? record : null;
    },
  };
}

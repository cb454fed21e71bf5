/** Records in the leader's audit log which objects the removal of a stack has deleted. */

import type { Clock } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import type { Manager } from "../../../manager/manager.ts";
import type { AuditEntry, ObjectChange } from "../../access/model/audit.ts";
import { isKept, type Removal } from "../model/lifetime.ts";

/** It is not a valid name of a user. */
const expiryUserName = "(expiry)";

/** Returns the listener for `swarm.onManager`. */
export function auditRemovals(
  audit: { write(entry: Omit<AuditEntry, "Node">): void },
  clock: Pick<Clock, "now">,
  log: Log,
): (manager: Pick<Manager, "store" | "raft"> | null) => void {
  let unwatch: (() => void) | undefined;
  return (manager) => {
    unwatch?.();
    unwatch = manager?.store.watch(({ changes }) => {
      for (const { table, before, after } of changes) {
        if (table !== "stackLifetimes" || before?.state !== "removing") continue;
        if (after?.state !== "removed" || after.removal === null) continue;
        if (!manager.raft.isLeader()) continue;
        const { stack, removal } = after;
        const hasExpired = removal.userName === null;
        audit.write({
          Time: new Date(clock.now()).toISOString(),
          User: removal.userName ?? expiryUserName,
          Source: "leader",
          Via: "leader",
          Request: hasExpired ? "expiry" : "removal",
          Verb: "remove",
          Kind: "stack",
          Object: stack,
          Stack: stack,
          Result: "allowed",
          Changes: listChanges(removal),
          ...(removal.omittedCount > 0 && { OmittedChanges: removal.omittedCount }),
        });
        const kept = removal.outcomes.filter(isKept);
        log.info({ stack, kept }, hasExpired ? "removed an expired stack" : "removed a stack");
      }
    });
  };
}

function listChanges({ outcomes, volumeNames }: Removal): readonly ObjectChange[] {
  return [
    ...outcomes.filter((outcome) => !isKept(outcome) && outcome.kind !== "volume"),
    ...volumeNames.map((name) => ({ kind: "volume", name })),
  ].map(({ kind, name }) => ({ Kind: kind, Object: name, Action: "remove" }));
}

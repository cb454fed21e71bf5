/**
 * Ties each write of a user to a service to the lifetime of its stack. The returned actions are
 * committed with the write, so it cannot cross the beginning of a removal.
 */

import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { findLifetime, stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { type Service, type ServiceSpec, specVersionOfThisWrite } from "../../../model/service.ts";
import { checkRow, updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { makePermanent, startPeriod, type Time } from "./deployments.ts";
import { hasServices, refuseDuringRemoval } from "./lookup.ts";
import { checkMounts } from "./mounts.ts";

/** Writes that follow each other more closely restart the period only once, so they do not conflict. */
const restartMsMin = 5_000;

export interface WriteOrigin extends Time {
  /** Set for a step of a deployment, with the lifetime that its plan has found. */
  readonly deployment?: { readonly lifetimeId: string | null } | undefined;
}

/** Throws if the lifetime of a stack forbids one of the writes. */
export function guardLifetimes(view: View, group: ActionGroup, origin: WriteOrigin): ActionGroup {
  if (view.table("stackLifetimes").size === 0 && origin.deployment?.lifetimeId == null) return [];
  const actions = new Map<string, Action>();
  for (const action of group) {
    if (action.table !== "services" || action.kind === "check") continue;
    if (action.kind === "put" && action.row.specVersion !== specVersionOfThisWrite) continue;
    const before = view.table("services").get(action.kind === "put" ? action.row.id : action.id);
    const spec = action.kind === "put" ? action.row.spec : null;
    if (before !== undefined && spec !== null) refuseChangeOfStack(view, before.spec, spec);
    const stack = getStack((spec ?? before?.spec)?.labels ?? {});
    if (stack === undefined) continue;
    const guard =
      spec === null
        ? noteRemoval(view, stack, origin)
        : guardSpec(view, stack, spec, before, origin);
    if (guard !== null) actions.set(stack, guard);
  }
  return [...actions.values()];
}

/** Only `shoal stack deploy` shows the end date otherwise. */
export function warnAboutEndDate(view: View, { labels }: ServiceSpec): readonly string[] {
  const stack = getStack(labels) ?? "";
  if (!stackExpires(view, stack) || !hasServices(view, stack)) return [];
  return [`stack ${stack} expires, and this service is removed with it; see "shoal stack ls"`];
}

function guardSpec(
  view: View,
  stack: string,
  spec: ServiceSpec,
  before: Service | undefined,
  { deployment, ...time }: WriteOrigin,
): Action | null {
  refuseDuringRemoval(view, stack);
  const row = findLifetime(view, stack);
  const plannedId = deployment?.lifetimeId ?? null;
  // A stack that begins without --expires is permanent, whatever had its name before.
  if (row !== undefined && plannedId === null && !hasServices(view, stack)) {
    return makePermanent(view, row);
  }
  if (deployment !== undefined && plannedId !== (row?.id ?? null)) {
    throw failure(
      "conflict",
      say`stack ${stack} was removed, or has got or lost its end date, since this deployment began; see ${command("stack ls")}, and deploy again`,
    );
  }
  if (row?.expiry == null) return null;
  checkMounts(view, stack, spec, before?.spec ?? null);
  // `docker stack deploy` writes the services one by one, so each such write counts as a deployment.
  const expiry = startPeriod(row.expiry.periodMs, time);
  const restarts =
    deployment === undefined &&
    time.isTrusted &&
    expiry.expiresAt - row.expiry.expiresAt >= restartMsMin;
  return restarts
    ? updateRow("stackLifetimes", row, { expiry: { ...expiry, doubt: row.expiry.doubt } })
    : checkRow("stackLifetimes", row);
}

function noteRemoval(view: View, stack: string, { deployment }: WriteOrigin): Action | null {
  const row = findLifetime(view, stack);
  if (row?.state !== "expiring" || row.expiry === null || deployment !== undefined) return null;
  if (view.table("services").count("stack", stack) > 1) return null;
  return updateRow("stackLifetimes", row, {
    expiry: { ...row.expiry, emptiedVersion: view.index },
  });
}

/** A service would otherwise get an end date, or leave with a volume that has one. */
function refuseChangeOfStack(view: View, before: ServiceSpec, after: ServiceSpec): void {
  const stacks = [before, after].map(({ labels }) => getStack(labels));
  const ending = stacks.find((stack) => findLifetime(view, stack) !== undefined);
  if (stacks[0] === stacks[1] || ending === undefined) return;
  throw failure(
    "failed-precondition",
    `service ${after.name} cannot join or leave stack ${ending}, which expires or is being removed; create another service instead`,
  );
}

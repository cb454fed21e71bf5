/** Decides what a deployment means for the end date of its stack. */

import { type Advice, allData, command, say } from "../../../lib/advice.ts";
import { after, type Clock, type InstantMs, isTrusted } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { findLifetime } from "../../../manager/common/expiring-stacks.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { findInitialCopy } from "../../volumes/control/initial-copies/state.ts";
import type { Expiry, ExpiryRequest, StackLifetime } from "../model/lifetime.ts";
import {
  hasServices,
  listNodeIds,
  listOwnedVolumes,
  refuseDuringRemoval,
  requireSupport,
} from "./lookup.ts";

export interface Time {
  readonly now: InstantMs;
  readonly isTrusted: boolean;
}

export function readTime(clock: Clock): Time {
  return { now: clock.now(), isTrusted: isTrusted(clock) };
}

export interface LifetimePlan {
  /** The deployment commits it before its first step. */
  readonly group: ActionGroup;
  /** Both are null if the stack is permanent afterward. */
  readonly lifetimeId: string | null;
  readonly expiresAt: InstantMs | null;
  /** True if the stack gets an end date or another period, or loses it. */
  readonly isChange: boolean;
  readonly warnings: readonly string[];
}

const permanent: LifetimePlan = {
  group: [],
  lifetimeId: null,
  expiresAt: null,
  isChange: false,
  warnings: [],
};

/** `request` is undefined for a rollback or a followed tag, which leave the date as it is. */
export function planLifetime(
  view: View,
  stack: string,
  request: ExpiryRequest | undefined,
  time: Time,
  random: Random,
): LifetimePlan {
  refuseDuringRemoval(view, stack);
  const row = findLifetime(view, stack);
  if (row?.expiry == null) {
    if (typeof request !== "number") return permanent;
    requireNewStack(view, stack);
    requireSupport(view, "--expires");
    const [id, expiry] = [random.id(), startPeriod(request, time)];
    const created = { id, stack, state: "expiring", expiry, removal: null, nodeIds: [] } as const;
    const group = [insertRow("stackLifetimes", created)];
    return { group, lifetimeId: id, expiresAt: expiry.expiresAt, isChange: true, warnings: [] };
  }
  const ending = { ...permanent, group: [makePermanent(view, row)], isChange: true };
  if (request === "never") return ending;
  // Without services, the row only stands for what an earlier stack has left.
  if (typeof request !== "number" && !hasServices(view, stack)) {
    const warning = `stack ${stack} is deployed without --expires, so it is permanent, and keeps any volumes that the expiring stack of this name has left`;
    return { ...ending, warnings: [warning] };
  }
  const { periodMs, expiresAt } = row.expiry;
  if (request === undefined) return { ...permanent, lifetimeId: row.id, expiresAt };
  const expiry = startPeriod(request ?? periodMs, time);
  return {
    group: [updateRow("stackLifetimes", row, { expiry })],
    lifetimeId: row.id,
    expiresAt: expiry.expiresAt,
    isChange: expiry.periodMs !== periodMs,
    warnings: [],
  };
}

export function startPeriod(periodMs: number, time: Time): Expiry {
  const doubt = !time.isTrusted && ({ doubt: "date" } as const);
  return { periodMs, expiresAt: after(time.now, periodMs), ...doubt };
}

export function makePermanent(view: View, row: StackLifetime): Action {
  return updateRow("stackLifetimes", row, { state: "permanent", nodeIds: listNodeIds(view) });
}

function requireNewStack(view: View, stack: string): void {
  const volumes = listOwnedVolumes(view, stack);
  // Only a preview that was deployed without the flag gets the advice to delete its data.
  const hasOnlyCopies = volumes.length > 0 && volumes.every((name) => isCopy(view, name));
  const advise = (removal: Advice) =>
    hasOnlyCopies
      ? say`. Its data began as a copy; to discard that and start again, run ${removal}`
      : "";
  // A deployment may have pruned all services, and be about to create others.
  const revisions = [...view.table("stackRevisions").by("stack", stack)];
  if (hasServices(view, stack) || revisions.some(({ state }) => state === "written")) {
    throw failure(
      "failed-precondition",
      say`stack ${stack} is permanent, and only the first deployment of a stack can make it expire; deploy it without --expires, or use another name${advise(command("stack rm", stack, { flags: ["--volumes"], loses: allData }))}`,
    );
  }
  const [volume] = volumes;
  if (volume === undefined) return;
  throw failure(
    "failed-precondition",
    say`stack ${stack} cannot expire, because volume ${volume} has the data of an earlier stack of this name; use another name${advise(command("volume rm", volume, { flags: ["--force"], rest: volumes.slice(1), loses: allData }))}`,
  );
}

function isCopy(view: View, name: string): boolean {
  const volume = findVolume(view, name);
  return volume !== undefined && findInitialCopy(volume) !== undefined;
}

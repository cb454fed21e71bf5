/** The backend operations that list stacks, begin their period and remove them with their volumes. */

import { formatTime } from "../../../api/convert/time.ts";
import type { StackLifetimeBackend } from "../../../backend/stacks.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import { eachInSteps } from "../../../lib/steps.ts";
import { findLifetime } from "../../../manager/common/expiring-stacks.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { removeRow } from "../../../store/actions.ts";
import type { View } from "../../../store/types.ts";
import { checkActions } from "../../access/control/check.ts";
import { redactText } from "../../access/control/redact.ts";
import { getStack, notFoundError, ownsStack, type UserSpec } from "../../access/model/user.ts";
import { planLifetime, readTime } from "../control/deployments.ts";
import { describeEarlierVolumes } from "../control/leftovers.ts";
import { isAtWork, isBeingRemoved, listRemovals } from "../control/lookup.ts";
import { listLabeled, requestRemoval } from "../control/removal.ts";
import { isCurrent, type Outcome, outcomesMax, type StackLifetime } from "../model/lifetime.ts";
import type { StackRemovalJson } from "../model/stack-json.ts";
import { waitForName, waitUntil } from "./waiting.ts";

export interface LifetimeBackendOptions {
  readonly store: StoreAccess;
  readonly clock: Clock;
  readonly random: Random;
}

export function createLifetimeBackend(options: LifetimeBackendOptions): StackLifetimeBackend {
  const { store, clock, random } = options;
  const user = store.restrictedUser;
  const isOwn = (name: string) => user === null || ownsStack(user, name);
  const requireOwnStack = (name: string): void => {
    if (user !== null && !isOwn(name)) throw notFoundError(user, `stack ${name} not found`, true);
  };
  return {
    list: () =>
      store.readAll(function* (view) {
        const lifetimes = [...view.table("stackLifetimes").all()].filter(isCurrent);
        const names = new Set(lifetimes.map(({ stack }) => stack));
        yield* eachInSteps(view.table("services").all(), ({ spec }) =>
          names.add(getStack(spec.labels) ?? ""),
        );
        const visible = [...names].filter((name) => name !== "" && isOwn(name));
        return visible.sort().map((Name) => {
          const expiry = findLifetime(view, Name)?.expiry;
          const Services = view.table("services").count("stack", Name);
          return { Name, Services, ExpiresAt: expiry ? formatTime(expiry.expiresAt) : null };
        });
      }),
    async beginPeriod(name, periodMs) {
      requireOwnStack(name);
      await waitForName(store, clock, name);
      await store.change(name, (view) =>
        planLifetime(view, name, periodMs, readTime(clock), random),
      );
    },
    async remove(name) {
      requireOwnStack(name);
      const { manager } = await store.linearizedState();
      // The row goes as soon as the last node has reported.
      const rows = new Map<string, StackLifetime>();
      const unwatch = manager.store.watch(({ changes }) => {
        for (const { table, before, after } of changes) {
          const row = table === "stackLifetimes" ? (after ?? before) : null;
          if (row?.stack === name) rows.set(row.id, row);
        }
      });
      try {
        const { id } = await store.change(name, (view) => {
          if (user !== null) checkRights(view, user, name);
          return requestRemoval(view, name, store.author.user, random);
        });
        const isDone = (view: View) => !isBeingRemoved(view, name);
        const isFinished = await waitUntil(manager.store, clock, isDone);
        const view = manager.store.view();
        const row = rows.get(id ?? "") ?? view.table("stackLifetimes").get(id ?? "");
        return { ...writeRemoval(view, user, name, row), IsFinished: isFinished };
      } finally {
        unwatch();
      }
    },
  };
}

/** The leader removes the objects, so the user's rights are checked beforehand. */
function checkRights(view: View, user: UserSpec, stack: string): void {
  const services = [...view.table("services").by("stack", stack)];
  checkActions(user, view, [
    ...services.map((service) => removeRow("services", service)),
    ...listLabeled(view, stack).map(({ table, row }) => removeRow(table, row)),
  ]);
}

function writeRemoval(
  view: View,
  user: UserSpec | null,
  stack: string,
  row: StackLifetime | undefined,
): Omit<StackRemovalJson, "IsFinished"> {
  const all = row?.removal?.outcomes ?? describeEarlierVolumes(view, stack);
  const outcomes = all.slice(0, outcomesMax);
  const write = ({ kind, name, node = "" }: Outcome) => ({ Kind: kind, Name: name, Node: node });
  const redact = (text: string) => (user === null ? text : redactText(text, user, view));
  const nodeIds = new Set(listRemovals(view, stack).flatMap((removal) => removal.nodeIds));
  return {
    Removed: outcomes.filter(({ reason }) => reason === undefined).map(write),
    Kept: outcomes.flatMap((one) =>
      one.reason === undefined ? [] : { ...write(one), Reason: redact(one.reason) },
    ),
    Omitted: (row?.removal?.omittedCount ?? 0) + all.length - outcomes.length,
    AbsentNodes: [...nodeIds].filter((id) => !isAtWork(view, id)).map((id) => nodeName(view, id)),
  };
}

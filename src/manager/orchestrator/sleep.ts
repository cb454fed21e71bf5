/**
 * Stops the tasks of a service that sleeps, and replaces them when it wakes. Their slots stay, so a
 * task keeps its history and its data, and an update during the sleep is an ordinary one.
 */

import type { InstantMs } from "../../lib/clock.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { Service } from "../../model/service.ts";
import { readSleep, toAwake } from "../../model/sleep.ts";
import { checkRow, updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import { setDesiredState } from "../common/rows.ts";
import type { Slot } from "../common/slots.ts";
import type { ReconcileContext } from "./context.ts";
import { createSuccessor } from "./restart.ts";

export function hasSlept({ live, newest }: Slot): boolean {
  return live.length === 0 && newest?.stopReason === "sleep";
}

export function* stopForSleep(context: ReconcileContext, slots: Iterable<Slot>): Steps {
  const { service, now, builder } = context;
  yield* eachInSteps(slots, ({ live, suspended }) => {
    const stops = [...live, ...suspended].map((task) =>
      setDesiredState(task, "shutdown", now, { stopReason: "sleep" }),
    );
    // After a wake, the nodes send the held clients to a task that has not been stopped yet.
    if (stops.length > 0) builder.add([checkRow("services", service), ...stops]);
  });
}

/** Creates the next task of a slot that has slept, and returns whether it has. */
export function wakeSlot(context: ReconcileContext, slot: Slot): boolean {
  if (!hasSlept(slot)) return false;
  const target = { slot: slot.number, nodeId: null };
  const task = createSuccessor(context, slot, target, [], null);
  context.builder.add([checkRow("services", context.service), task]);
  return true;
}

/** Returns null if the service is awake. `cause` completes the sentence "It was woken by ...". */
export function wakeService(service: Service, cause: string, now: InstantMs): Action | null {
  if (readSleep(service) === null) return null;
  return updateRow("services", service, toAwake(service, cause, now));
}

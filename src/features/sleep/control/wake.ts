/** Wakes a service for a client or a user. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Service } from "../../../model/service.ts";
import { canSleep, readSleep, toAwake } from "../../../model/sleep.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action } from "../../../store/types.ts";

/** Returns null if the service is awake. `cause` completes the sentence "It was woken by ...". */
export function wakeService(service: Service, cause: string, now: InstantMs): Action | null {
  if (readSleep(service) === null) return null;
  return updateRow("services", service, toAwake(service, cause, now));
}

/** Handles `shoal service wake`. */
export function requestWake(service: Service, now: InstantMs): readonly Action[] {
  const { name, labels } = service.spec;
  if (!canSleep(labels)) {
    const reason =
      "it never sleeps, because its label shoal.scale is absent or does not begin with 0";
    throw failure("failed-precondition", `cannot wake service ${name}: ${reason}`);
  }
  return [wakeService(service, "a user's request", now) ?? []].flat();
}

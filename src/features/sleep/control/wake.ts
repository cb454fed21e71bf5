/** Wakes a service for a client or a user. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { wakeService } from "../../../manager/orchestrator/sleep.ts";
import type { Service } from "../../../model/service.ts";
import { canSleep } from "../../../model/sleep.ts";
import type { Action } from "../../../store/types.ts";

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

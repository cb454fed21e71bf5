/** The state of a service whose label `shoal.scale` begins with 0. */
import type { InstantMs } from "../lib/clock.ts";
import { readLabel, shoalLabels } from "./labels.ts";
import type { Service } from "./service.ts";
import type { Labels } from "./stored.ts";

export function canSleep(labels: Labels): boolean {
  return readLabel(shoalLabels.scale, labels)?.min === 0;
}

/** Returns null while the service is awake. Every write of its spec wakes it. */
export function readSleep({
  sleep,
  specVersion,
}: Pick<Service, "sleep" | "specVersion">): NonNullable<Service["sleep"]> | null {
  return sleep?.specVersion === specVersion ? sleep : null;
}

export function isAsleep(service: Pick<Service, "sleep" | "specVersion">): boolean {
  return readSleep(service)?.phase === "asleep";
}

/** Returns the fields that wake a service. A sleep that had not begun leaves no record. */
export function toAwake(
  service: Service,
  cause: string,
  at: InstantMs,
): Pick<Service, "sleep" | "lastWake"> {
  return { sleep: null, ...(isAsleep(service) && { lastWake: { at, cause } }) };
}

/** Describes how the count of a service is decided. */

import { readScalePolicy } from "../../../model/scale-policy.ts";
import type { Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import { describeSleep, type Wakefulness } from "../../sleep/model/status.ts";
import { getReplicas } from "../model/count.ts";
import type { Calculation, ScalingJson } from "../model/status.ts";
import { findActivePolicy } from "./autoscaler.ts";

/** Returns null if the service has no range. `calculation` is the leader's, if it has one. */
export function describeScaling(
  service: Service,
  calculation: Calculation | null,
  wakefulness: Wakefulness | null = null,
): ScalingJson | null {
  const policy = readScalePolicy(service.spec);
  if (policy === null) return null;
  const change = service.scaling?.lastChange ?? null;
  const withoutCalculation =
    findActivePolicy(service) !== null
      ? "the leader has no calculation yet"
      : policy.min === policy.max
        ? "the range holds the count"
        : "the count changes only when the service sleeps or wakes";
  return {
    Min: policy.min,
    Max: policy.max,
    Replicas: isAsleep(service) ? 0 : getReplicas(service.spec),
    Metrics: calculation?.Metrics ?? [],
    Decision: calculation?.Decision ?? withoutCalculation,
    LastChange: change && {
      Time: new Date(change.at).toISOString(),
      From: change.from,
      To: change.to,
      Reason: change.reason,
    },
    ...(policy.min === 0 && { Sleep: describeSleep(service, policy.idleMs, wakefulness) }),
  };
}

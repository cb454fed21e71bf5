/** Tells the nodes that route to a service what to hold and what to count. */

import { readPolicyLabels } from "../../features/policy/model/network-policy.ts";
import { readScalePolicy } from "../../model/scale-policy.ts";
import type { Service } from "../../model/service.ts";
import { readSleep } from "../../model/sleep.ts";
import type { ServiceEndpoint } from "../../wire/session.ts";

export function toScalingFields(
  service: Service,
): Pick<ServiceEndpoint, "countsConnections" | "sleep"> {
  const policy = readScalePolicy(service.spec);
  if (policy === null) return {};
  if (policy.min > 0) {
    const hasTarget = policy.targets.some(({ metric }) => metric === "connections");
    return hasTarget ? { countsConnections: true } : {};
  }
  const { phase = "awake", id = "" } = readSleep(service) ?? {};
  return {
    ...(phase !== "asleep" && { countsConnections: true }),
    sleep: {
      phase,
      ...(phase === "closing" && { attemptId: id }),
      ignore: policy.ignoredSubnets,
      policy: readPolicyLabels(service.spec.labels),
    },
  };
}

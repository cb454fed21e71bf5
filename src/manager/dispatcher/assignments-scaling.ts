/** Tells the nodes that route to a service what to hold and what to count. */

import { readPolicyLabels } from "../../features/policy/model/network-policy.ts";
import { labelText, readLabel, shoalLabels } from "../../model/labels.ts";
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
  const { subnets, paths, agents } = policy.ignored;
  const { labels } = service.spec;
  const hasTimeout = labelText(shoalLabels.httpTimeout, labels) !== undefined;
  return {
    ...(phase !== "asleep" && { countsConnections: true }),
    sleep: {
      phase,
      ...(phase === "closing" && { attemptId: id }),
      ignore: subnets,
      ...(paths.length + agents.length > 0 && { ignoredRequests: { paths, agents } }),
      ...(hasTimeout && { routeTimeoutMs: readLabel(shoalLabels.httpTimeout, labels) }),
      policy: readPolicyLabels(labels),
    },
  };
}

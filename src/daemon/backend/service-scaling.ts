/** Only the leader has the calculation of a count, so the other managers request it from there. */

import { findActivePolicy } from "../../features/scaling/control/autoscaler.ts";
import { describeScaling } from "../../features/scaling/control/describe.ts";
import { ScaleSessions } from "../../features/scaling/control/sessions.ts";
import type { ScalingJson } from "../../features/scaling/model/status.ts";
import { SleepSessions } from "../../features/sleep/control/sessions.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Service } from "../../model/service.ts";
import { canSleep, isAsleep } from "../../model/sleep.ts";
import { getFromLeader } from "../common/leader-request.ts";

/** With `isLocal`, a follower refuses instead of asking, so that no request goes in a circle. */
export async function readScaling(
  swarm: Pick<SwarmNode, "manager" | "identity" | "state">,
  service: Service,
  isLocal: boolean,
): Promise<ScalingJson | null> {
  const maySleep = canSleep(service.spec.labels) && !isAsleep(service);
  if (findActivePolicy(service) === null && !maySleep) return describeScaling(service, null);
  const dispatcher = swarm.manager().dispatcher();
  if (dispatcher !== null) {
    const { id } = service;
    return describeScaling(
      service,
      dispatcher.getPart(ScaleSessions).getCalculation(id),
      dispatcher.getPart(SleepSessions).sleeper.describe(id),
    );
  }
  if (isLocal) throw failure("unavailable", "only the leader has the calculation of a count");
  const withoutAnswer = (reason: string) =>
    describeScaling(service, { Metrics: [], Decision: `the calculation is unknown: ${reason}` });
  return await getFromLeader<ScalingJson>(swarm, `/shoal/v1/services/${service.id}/scaling`).then(
    (scaling) => scaling ?? withoutAnswer("the leader did not send it"),
    (error: unknown) => withoutAnswer(errorMessage(error)),
  );
}

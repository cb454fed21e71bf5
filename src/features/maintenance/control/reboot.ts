/** The steps of one reboot, from its beginning to its end or failure. */
import { after, type InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import {
  orderRepeatMs,
  rebootMsMax,
  recoveryMsMax,
  settleMs,
  shutdownStartMsMax,
} from "../model/limits.ts";
import type { Reboot } from "../model/reboots.ts";
import { findRegression, measureShortfalls } from "../model/shortfalls.ts";
import { getHostname } from "./lookup.ts";
import { findSwarmRisk } from "./obstacles.ts";
import type { SwarmProbes } from "./probes.ts";

const toMinutes = (durationMs: number) => `${durationMs / 60_000} minutes`;

export function* createReboot(
  view: View,
  node: Node,
  probes: SwarmProbes,
  request: Pick<Reboot, "id" | "isForced" | "startedAt">,
): Steps<Reboot> {
  return {
    ...request,
    nodeId: node.id,
    hostname: getHostname(node),
    bootId: node.description?.boot?.id ?? "",
    shortfalls: measureShortfalls(yield* probes.countServices(view)),
    orderedAt: null,
    returnedAt: null,
    wellSince: null,
    failure: null,
  };
}

/** Returns the reboot's next state, which is the same object while it waits, or null once it has ended well. */
export function* advanceReboot(
  reboot: Reboot,
  view: View,
  probes: SwarmProbes,
  now: InstantMs,
): Steps<Reboot | null> {
  const node = view.table("nodes").get(reboot.nodeId);
  if (node === undefined) return { ...reboot, failure: "the node was removed from the swarm" };
  const isReady = node.state === "ready";
  if (reboot.returnedAt !== null) return yield* awaitRecovery(reboot, node, view, probes, now);
  if (isReady && node.description?.boot?.id !== reboot.bootId)
    return { ...reboot, returnedAt: now };
  if (isReady) return awaitShutdown(reboot, node, view, probes, now);
  if (now < after(reboot.startedAt, rebootMsMax)) return reboot;
  return { ...reboot, failure: `the node has not come back within ${toMinutes(rebootMsMax)}` };
}

/**
 * The order is repeated, because a session may have been lost with it. The swarm is checked each
 * time, because the cause of that may be the loss of another manager.
 */
function awaitShutdown(
  reboot: Reboot,
  node: Node,
  view: View,
  probes: SwarmProbes,
  now: InstantMs,
): Reboot {
  const failed = node.description?.boot?.failedOrder;
  if (failed?.id === reboot.id) return { ...reboot, failure: failed.error };
  const risk = reboot.isForced ? null : findSwarmRisk(view, node, probes.voters());
  if (now >= after(reboot.startedAt, shutdownStartMsMax)) {
    const cause = risk ?? "it still has the same boot ID";
    const failure = `the node has not rebooted within ${toMinutes(shutdownStartMsMax)}: ${cause}`;
    return { ...reboot, failure };
  }
  const isDue = reboot.orderedAt === null || now >= after(reboot.orderedAt, orderRepeatMs);
  return isDue && risk === null ? { ...reboot, orderedAt: now } : reboot;
}

function* awaitRecovery(
  reboot: Reboot,
  node: Node,
  view: View,
  probes: SwarmProbes,
  now: InstantMs,
): Steps<Reboot | null> {
  const isUnreachable =
    node.manager !== null && !probes.voters().reachable.includes(node.manager.raftId);
  const problem =
    node.state !== "ready" || isUnreachable
      ? `the node is ${node.state === "ready" ? "unreachable" : node.state}`
      : findRegression(reboot.shortfalls, yield* probes.countServices(view));
  if (problem === null) {
    if (reboot.wellSince === null) return { ...reboot, wellSince: now };
    return now >= after(reboot.wellSince, settleMs) ? null : reboot;
  }
  if (now >= after(reboot.returnedAt ?? now, recoveryMsMax)) {
    return { ...reboot, failure: `${toMinutes(recoveryMsMax)} after the reboot, ${problem}` };
  }
  return reboot.wellSince === null ? reboot : { ...reboot, wellSince: null };
}

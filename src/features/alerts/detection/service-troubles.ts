/** Derives the troubles of a service from its verdict. */

import { joinAdvice } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import { groupBySlot, type Slot } from "../../../manager/common/slots.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import { takeCensus } from "../../../manager/orchestrator/census.ts";
import { isBlocked, waitsForBlockedNode } from "../../../model/node-conditions.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { HealthState, ServiceHealth } from "../../../model/service-health.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { findActivePolicy } from "../../scaling/control/autoscaler.ts";
import { describeLastDeployment } from "../../stacks/control/deployment/history.ts";
import { adviseOnStack } from "../../stacks/control/left-behind.ts";
import { serviceVolumes } from "../../volumes/control/lookup.ts";
import { isClosed } from "../../volumes/model/managed-volume.ts";
import type { Subject } from "../model/alert.ts";
import type { RuleName } from "../model/rules.ts";
import {
  adviseOnFailedUpdate,
  DeploymentTroubles,
  rollbackNoticeMs,
} from "./deployment-troubles.ts";
import { findLastNodeId, findOutage, isExempt } from "./down-services.ts";
import { findNodeCause } from "./node-troubles.ts";
import { findRouteTrouble } from "./route-troubles.ts";
import { listTaskValues, scrub } from "./scrub.ts";
import type { Findings, NodeCause } from "./trouble.ts";
import { listBackupValues } from "./volume-troubles.ts";

const rulesByState: { readonly [S in HealthState]?: RuleName } = {
  held: "SwarmUpdateHeld",
  overdue: "SwarmJobSkipsRuns",
  unreachable: "SwarmServiceUnreachable",
  "update-failed": "SwarmUpdatePaused",
  "crash-loop": "SwarmServiceCrashLoop",
  "given-up": "SwarmServiceGivenUp",
  failed: "SwarmServiceGivenUp",
  waiting: "SwarmServiceShort",
  "not-ready": "SwarmServiceShort",
};
/** The states that the absence of a node can explain. */
const nodeStates: readonly HealthState[] = [
  "waiting",
  "restarting",
  "starting",
  "updating",
  "given-up",
  "failed",
];

export function* findServiceTroubles(findings: Findings, view: View, now: InstantMs): Steps {
  const deployments = new DeploymentTroubles(view, now);
  for (const stack of new Set([...view.table("stackRevisions").all()].map((one) => one.stack))) {
    deployments.read(stack);
    yield;
  }
  for (const service of [...view.table("services").all()]) {
    yield* examineService(findings, deployments, service, view, now);
    yield;
  }
  deployments.addTo(findings);
}

function* examineService(
  findings: Findings,
  deployments: DeploymentTroubles,
  service: Service,
  view: View,
  now: InstantMs,
): Steps {
  if (isExempt(service, view)) return;
  const { id, spec, specVersion } = service;
  const key = `service/${id}`;
  const health = yield* assessService(service, view, now);
  const outage = yield* findOutage(service, health, view);
  if (outage !== null) findings.outages.push(outage);
  const stack = getStack(spec.labels) ?? "";
  const rollback = findRollbackCause(service, now);
  const failure = rollback && !deployments.explainsRollback(stack, service) ? rollback : null;
  const found = selectRules(service, health);
  const isAbsorbed = deployments.absorb(stack, service, found);
  const rules = isAbsorbed ? [] : found;
  // Only its end shows whether a run or an update has corrected the trouble.
  const isInProgress = health.state === "running" || health.state === "updating";
  if (isInProgress || isAbsorbed) findings.undecided.add(key);
  const missingMetric = (findActivePolicy(service) && service.scaling?.missingMetric) ?? null;
  // The alert of a service that is down, or that of its node, names the cause of its errors.
  const route = outage === null && health.wanted > 0 ? findRouteTrouble(service, view) : null;
  if (rules.length === 0 && failure === null && missingMetric === null && route === null) return;
  const subject: Subject = { kind: "service", id, name: spec.name, stack };
  const hide = (text: string) => scrub(text, listValues(service, view), view);
  if (route !== null) findings.add(key, [{ ...route, subject, specVersion }]);
  if (missingMetric !== null) {
    const describe = () => ({ cause: `the metric ${missingMetric} is missing` });
    findings.add(key, [{ rule: "SwarmScaleMetricMissing", subject, specVersion, describe }]);
  }
  if (failure !== null) {
    const own = adviseOnFailedUpdate(service);
    const describe = () => ({
      cause: hide(failure),
      advice: joinAdvice([adviseOnStack(view, subject.stack, now) ?? [], own].flat(), " "),
    });
    findings.add(key, [{ rule: "SwarmUpdateRolledBack", subject, specVersion, describe }]);
  }
  const nameRevision = () => {
    const last =
      rules.includes("SwarmServiceCrashLoop") && describeLastDeployment(view, service, now);
    if (!last) return "";
    const owner = last.stack === null ? `service ${spec.name}` : `stack ${last.stack}`;
    return `; its last deployment is revision ${last.revision} of ${owner} (${last.outcome})`;
  };
  const describe = () => {
    const summary = health.lastingSummary ?? health.summary;
    const cause = health.error ? `${hide(health.error)} (${summary})` : summary;
    return {
      summary: health.state === "failed" ? `Job ${spec.name} has failed` : null,
      cause: { ...health.meaning, text: cause + nameRevision() },
      advice: health.advice,
    };
  };
  const cause = nodeStates.includes(health.state) ? yield* findCause(service, view) : null;
  const troubles = rules.map((rule) => ({ rule, subject, specVersion, describe }));
  findings.add(key, troubles, cause);
}

function selectRules({ spec }: Service, health: ServiceHealth): RuleName[] {
  const { state, running, wanted, areAllLooping } = health;
  const rules = new Set(rulesByState[state] ? [rulesByState[state]] : []);
  // A paused update is only a warning while tasks of the previous version serve.
  if (state === "update-failed" && areAllLooping) rules.add("SwarmServiceCrashLoop");
  if (isJob(spec) || running >= wanted) return [...rules];
  // A rolling update is expected to stop some tasks.
  if (state !== "updating") rules.add("SwarmServiceShort");
  return running === 0 ? [...rules, "SwarmServiceDown"] : [...rules];
}

function findRollbackCause({ updateStatus: status }: Service, now: InstantMs): string | null {
  if (status?.failure === undefined || status.state === "rollback_paused") return null;
  if (status.isCausedByUser) return null;
  const ageMs = Math.abs(now - (status.completedAt ?? now));
  return status.state.startsWith("rollback") && ageMs < rollbackNoticeMs ? status.failure : null;
}

/** Returns a cause only if every slot without a running task has one. */
function* findCause(service: Service, view: View): Steps<NodeCause> {
  const census = yield* takeCensus(service, view, null);
  const slots = yield* groupBySlot(census?.tasks ?? view.table("tasks").by("service", service.id));
  let found: NodeCause = null;
  for (const slot of slots.values()) {
    yield;
    if (!isLacking(slot, service, view)) continue;
    const cause = findSlotCause(slot, view);
    if (cause === null) return null;
    if (found === null || found === "planned") found = cause;
  }
  return found;
}

function isLacking({ live, newest, number }: Slot, service: Service, view: View): boolean {
  if (newest === null || newest.jobIteration !== service.job?.iteration) return false;
  if (live.length === 0) return number > 0 && newest.status.state !== "complete";
  return !live.some(
    ({ status, nodeId }) =>
      status.state === "running" &&
      status.isUnready !== true &&
      view.table("nodes").get(nodeId ?? "")?.state !== "down",
  );
}

function findSlotCause(slot: Slot, view: View): NodeCause {
  const { live } = slot;
  const volumes = live.flatMap((task) => taskVolumes(task, view));
  // A transfer or a backup has its own time limit and its own alerts.
  if (volumes.some(isClosed)) return "planned";
  const isWaitingForCondition = live.some(waitsForBlockedNode);
  for (const nodeId of [...volumes.map((volume) => volume.nodeId), findLastNodeId(slot)]) {
    const node = view.table("nodes").get(nodeId ?? "");
    if (node?.state === "ready" && isBlocked(node) && !isWaitingForCondition) continue;
    const cause = findNodeCause(node, view);
    if (cause !== null) return cause;
  }
  return null;
}

function listValues(service: Service, view: View): readonly string[] {
  const { spec, previousSpec } = service;
  return [
    ...[spec, previousSpec].flatMap((one) => (one ? listTaskValues(one.task, view) : [])),
    ...serviceVolumes(service, view)
      .slice(0, 10)
      .flatMap(({ labels }) => listBackupValues(labels, view)),
  ];
}

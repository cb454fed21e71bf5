/** Decides whether a node can be rebooted now. Each function returns the reason against it, or null. */

import type { LossForecast } from "../../../backend/nodes.ts";
import { eachInSteps, filterInSteps, type Steps } from "../../../lib/steps.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { ofService } from "../../../model/mentions.ts";
import type { Node } from "../../../model/node.ts";
import { usesStartFirstOnShutdown } from "../../../model/placement-labels.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { canSleep } from "../../../model/sleep.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { findUpgrade, getHostname, getRebootState } from "./lookup.ts";
import type { SwarmProbes, Voters } from "./probes.ts";

/** Returns what even `--force` does not override. */
export function findRefusal(view: View, node: Node): string | null {
  const { current } = getRebootState(view);
  if (current?.failure != null) {
    return `the reboot of ${current.hostname} has failed, and "shoal node abort-reboot" has not been run since`;
  }
  if (current !== null) return `${current.hostname} is being rebooted`;
  if (findUpgrade(view) !== null) {
    return 'an upgrade has not ended; see "shoal swarm upgrade --status"';
  }
  if (node.state !== "ready") return `it is ${node.state}`;
  const boot = node.description?.boot;
  if (boot === undefined) return "it runs an earlier release; upgrade it first";
  return boot.problem ?? null;
}

/** Returns what `--force` overrides. */
export function* findRisk(view: View, node: Node, probes: SwarmProbes): Steps<string | null> {
  return (
    findSwarmRisk(view, node, probes.voters()) ??
    (yield* findWorkInProgress(view, node)) ??
    (yield* findServiceRisk(view, node, probes))
  );
}

/** Returns what makes it unsafe to take any further node away, or this one from the quorum. */
export function findSwarmRisk(view: View, node: Node, voters: Voters): string | null {
  for (const other of view.table("nodes").all()) {
    if (other.id === node.id || other.state === "ready") continue;
    return `node ${getHostname(other)} is ${other.state}`;
  }
  if (node.manager === null) return null;
  const [cluster] = view.table("clusters").all();
  if (cluster?.spec.autoLockManagers === true) {
    return "it is a manager with autolock, and would stay locked";
  }
  const { raftId } = node.manager;
  const remaining = voters.reachable.filter((id) => id !== raftId).length;
  if (remaining > voters.all.length / 2) return null;
  return `the swarm would lose its quorum, because ${remaining} of ${voters.all.length} managers would remain`;
}

/** Returns work that a reboot would disturb. */
function* findWorkInProgress(view: View, node: Node): Steps<string | null> {
  const [updated] = yield* filterInSteps(view.table("services").all(), ({ updateStatus }) =>
    ["updating", "rollback_started"].includes(updateStatus?.state ?? ""),
  );
  if (updated !== undefined) return `service ${updated.spec.name} is being updated`;
  const [volume] = yield* filterInSteps(
    view.table("volumes").all(),
    ({ transfer, state, backup }) =>
      transfer !== null || state === "activating" || backup?.job != null,
  );
  if (volume !== undefined) {
    return `volume ${volume.name} is being ${volume.backup?.job == null ? "moved or restored" : "backed up"}`;
  }
  const [run] = yield* filterInSteps(view.table("tasks").by("node", node.id), (task) => {
    const service = view.table("services").get(task.serviceId);
    const isActive = service !== undefined && !isTerminal(task.status.state);
    const isCommand = task.oneOff !== undefined && task.oneOff.kind !== "pull";
    return isActive && (isJob(service.spec) || isCommand) && !allowsReboot(service);
  });
  if (run?.oneOff?.kind === "step") return `a release step of ${run.serviceName} is running on it`;
  if (run?.oneOff?.kind === "run")
    return `a "shoal service run" of ${run.serviceName} is running on it`;
  return run === undefined ? null : `job ${run.serviceName} is running on it`;
}

/** Returns a service that could not bear the node's absence. It rehearses the loss, which is slow. */
function* findServiceRisk(view: View, node: Node, probes: SwarmProbes): Steps<string | null> {
  const outcomes = new Map<string, LossForecast["tasks"][number][]>();
  yield* eachInSteps(yield* probes.forecastLoss(view, node.id), (outcome) => {
    // The name is that of the service, followed by the slot unless the service is global.
    const [name = ""] = outcome.name.split(".");
    const list = outcomes.get(name) ?? [];
    outcomes.set(name, list);
    list.push(outcome);
  });
  for (const [name, tasks] of outcomes) {
    const [service] = view.table("services").by("name", name.toLowerCase());
    if (service === undefined || isJob(service.spec)) continue;
    const risk = yield* judgeService(view, node, service, tasks);
    if (risk !== null) return risk;
  }
  return null;
}

function* judgeService(
  view: View,
  node: Node,
  service: Service,
  outcomes: LossForecast["tasks"],
): Steps<string | null> {
  const { name, mode } = service.spec;
  const [volume] = outcomes.flatMap(({ volumes }) => volumes);
  if (volume !== undefined) {
    return `a task ${ofService(name)} could start elsewhere without the data in volume ${volume}; add the label shoal.volume=pinned to that volume`;
  }
  if (allowsReboot(service)) return null;
  const serving = yield* filterInSteps(view.table("tasks").by("service", service.id), isServing);
  const waiting = outcomes.filter(({ toNodeId }) => toNodeId === null).length;
  const remedy = `add the label ${shoalLabels.reboot.key}=allow to the service if that is acceptable`;
  if (serving.length === 0) {
    // A service that is down loses nothing, but one that sleeps can get a client at any time.
    const needsNode = waiting > 0 && canSleep(service.spec.labels);
    return needsNode
      ? `service ${name} sleeps, and could not wake without this node; ${remedy}`
      : null;
  }
  const isHandedOver = waiting === 0 && usesStartFirstOnShutdown(service.spec);
  if (!isHandedOver && serving.every(({ nodeId }) => nodeId === node.id)) {
    return `service ${name} runs only on this node, and would be interrupted; ${remedy}`;
  }
  // A replicated database keeps its own quorum only if at most one member is away.
  const missing = mode.kind === "replicated" ? Math.max(0, mode.replicas - serving.length) : 0;
  if (waiting === 0 || waiting + missing <= 1) return null;
  return `service ${name} would lack ${waiting + missing} tasks until the node returns; ${remedy}`;
}

function allowsReboot({ spec }: Service): boolean {
  return readLabel(shoalLabels.reboot, spec.labels) === "allow";
}

function isServing({ status, desired }: Task): boolean {
  return status.state === "running" && status.isUnready !== true && desired === "running";
}

/** Reads and validates the policy by which the leader decides the replica count of a service. */

import type { QueueAddress, ScaleRange } from "../features/scaling/model/labels.ts";
import { type IgnoredClients, noIgnoredClients } from "../features/sleep/model/ignored-clients.ts";
import { isClusterNetwork } from "./endpoint.ts";
import { isExclusive } from "./exclusive.ts";
import { isRouted } from "./http-routes.ts";
import {
  invalidLabel,
  type LabelDefinition,
  labelKey,
  labelText,
  readLabel,
  shoalLabels,
} from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import { findSleepConflict } from "./sleep-conflicts.ts";
import { isPerSlot, localVolumes } from "./task-volumes.ts";
import { declaredWriters } from "./volume-declarations.ts";
import { hasOneWriter, readOnlyAdvice, writtenMounts } from "./volume-writers.ts";

export type ScaleMetric = "cpu" | "connections" | "requests" | "queue";

export interface ScaleTarget {
  readonly metric: ScaleMetric;
  /** The load that one task should carry. The unit of `cpu` is cores. */
  readonly perTask: number;
}

export interface ScalePolicy extends ScaleRange {
  readonly targets: readonly ScaleTarget[];
  /** It is set if there is a target for the metric `queue`. */
  readonly queue: QueueAddress | null;
  readonly downAfterMs: number;
  /** The time without clients after which the service sleeps, if `min` is 0. */
  readonly idleMs: number;
  /** The clients that neither wake the service nor keep it awake. */
  readonly ignored: IgnoredClients;
}

type Conflict = readonly [LabelDefinition, reason: string];

const { scale, scaleConnections, scaleCpu, scaleDownAfter, sleepAfter, sleepIgnore } = shoalLabels;
const { scalePerTask, scaleQueue, scaleRequests } = shoalLabels;
const metricLabels = [scaleCpu, scaleConnections, scaleRequests, scaleQueue];
const sleepLabels = [sleepAfter, sleepIgnore];
const dependentLabels = [...metricLabels, scalePerTask, scaleDownAfter, ...sleepLabels];

/** A target of this many cores is probably a percentage without its sign. */
const unlikelyCoresMin = 20;

/** Specs are immutable, so they are parsed only once. */
const policyCache = new WeakMap<ServiceSpec, ScalePolicy | null>();

/** Returns null unless the service is replicated and has a valid label `shoal.scale`. */
export function readScalePolicy(spec: ServiceSpec): ScalePolicy | null {
  if (spec.labels[scale.key] === undefined || spec.mode.kind !== "replicated") return null;
  const policy = policyCache.get(spec) ?? parsePolicy(spec);
  policyCache.set(spec, policy);
  return policy;
}

/** Returns the nearest count that the range allows for a service that is awake. */
export function clampToRange(replicas: number, { min, max }: ScaleRange): number {
  return Math.min(Math.max(replicas, min, 1), max);
}

/** Throws ShoalError("invalid") if a scaling label could not take effect, or would do harm. */
export function validateScalePolicy(spec: ServiceSpec): void {
  const [label, reason] = findConflict(spec) ?? [];
  if (label === undefined || reason === undefined) return;
  throw invalidLabel(labelKey(label, spec.labels), labelText(label, spec.labels) ?? "", reason);
}

export function scaleWarnings(spec: ServiceSpec): string[] {
  return [...rangeWarnings(spec), ...cpuWarnings(spec)];
}

/** One stack file can take its range from a variable, so a label that the range disables is no error. */
function rangeWarnings(spec: ServiceSpec): string[] {
  const range = readLabel(scale, spec.labels);
  if (range === null || range.min === range.max) return [];
  const warn = (labels: readonly LabelDefinition[], condition: string) =>
    labels
      .filter((label) => isSet(spec, label))
      .map((label) => `${labelKey(label, spec.labels)} has no effect while ${condition}`);
  if (range.min > 0) return warn(sleepLabels, `the minimum of ${scale.key} is above 0`);
  if (range.max > 1) return [];
  return warn([...metricLabels, scaleDownAfter], `the maximum of ${scale.key} is 1`);
}

function cpuWarnings({ labels }: ServiceSpec): string[] {
  const cpu = readLabel(scaleCpu, labels);
  if (cpu === null || cpu.isPercent || cpu.value < unlikelyCoresMin) return [];
  return [
    `${scaleCpu.key}=${cpu.value} means ${cpu.value} cores for each task; for a share of the CPU reservation, write ${cpu.value}%`,
  ];
}

function parsePolicy({ labels, task }: ServiceSpec): ScalePolicy | null {
  const range = readLabel(scale, labels);
  if (range === null) return null;
  const cpu = readLabel(scaleCpu, labels);
  const reservedCores = (task.reservations?.nanoCpus ?? 0) / 1e9;
  const queue = readLabel(scaleQueue, labels);
  const targets: readonly (readonly [ScaleMetric, number | null])[] = [
    ["cpu", cpu && (cpu.isPercent ? (reservedCores * cpu.value) / 100 : cpu.value)],
    ["connections", readLabel(scaleConnections, labels)],
    ["requests", readLabel(scaleRequests, labels)],
    ["queue", queue && readLabel(scalePerTask, labels)],
  ];
  return {
    ...range,
    targets: targets.flatMap(([metric, perTask]) => (perTask ? { metric, perTask } : [])),
    queue,
    downAfterMs: readLabel(scaleDownAfter, labels),
    idleMs: readLabel(sleepAfter, labels),
    ignored: readLabel(sleepIgnore, labels) ?? noIgnoredClients,
  };
}

function findConflict(spec: ServiceSpec): Conflict | null {
  const range = readLabel(scale, spec.labels);
  if (range === null) {
    return refuse(spec, dependentLabels, `it requires ${scale.key}; set or remove both`);
  }
  if (spec.mode.kind !== "replicated") {
    return [scale, `a service with the mode ${spec.mode.kind} has no replica count to scale`];
  }
  return (
    findMetricConflict(spec) ??
    findRangeConflict(spec, range) ??
    (range.min === 0 ? findZeroConflict(spec) : null) ??
    (range.max > 1 ? findReplicaConflict(spec, range) : null)
  );
}

function findMetricConflict(spec: ServiceSpec): Conflict | null {
  const { labels, task, endpointMode, ports } = spec;
  if (readLabel(scaleCpu, labels)?.isPercent === true && !task.reservations?.nanoCpus) {
    const advice = "reserve CPUs, or give the target in cores, such as 0.5";
    return [scaleCpu, `a percentage refers to the CPU reservation, and there is none; ${advice}`];
  }
  if (isSet(spec, scaleRequests) && !isRouted(labels)) {
    return [scaleRequests, "the HTTP proxy counts the requests, so it requires shoal.http"];
  }
  const hasOverlay = task.networks.some(isClusterNetwork);
  const isBalanced = hasOverlay || ports.some(({ mode }) => mode === "ingress");
  if (isSet(spec, scaleConnections) && (endpointMode === "dnsrr" || !isBalanced)) {
    const lack = isBalanced
      ? "the endpoint mode is dnsrr"
      : "the service has neither an overlay network nor an ingress port";
    return [scaleConnections, `connections are counted at the virtual IP, and ${lack}`];
  }
  if (isSet(spec, scaleQueue) && !hasOverlay) {
    return [scaleQueue, "the queue is read from a task, which needs an overlay network for that"];
  }
  if (isSet(spec, scaleQueue) === isSet(spec, scalePerTask)) return null;
  return isSet(spec, scaleQueue)
    ? [scaleQueue, `it requires ${scalePerTask.key}, the queue length that one task can handle`]
    : [scalePerTask, `it requires ${scaleQueue.key}; set or remove both`];
}

/** A range such as 3-3 holds the count, and may keep the other labels for later. */
function findRangeConflict(spec: ServiceSpec, { min, max }: ScaleRange): Conflict | null {
  if (min === max) return null;
  if (max > 1 && !metricLabels.some((label) => isSet(spec, label))) {
    const keys = metricLabels.map(({ key }) => key).join(", ");
    return [scale, `the count needs a metric; add one of the labels ${keys}`];
  }
  if (min === 0 && isSet(spec, scaleQueue)) {
    const advice = `set the minimum of ${scale.key} to 1`;
    return [scaleQueue, `the queue is read from a running task, so it cannot wake one; ${advice}`];
  }
  return null;
}

function findZeroConflict(spec: ServiceSpec): Conflict | null {
  const reason = findSleepConflict(spec);
  if (reason === null) return null;
  return [scale, `the service cannot sleep, because ${reason}, or set the minimum to 1`];
}

function findReplicaConflict({ labels, task }: ServiceSpec, { min }: ScaleRange): Conflict | null {
  if (isExclusive(labels) && min <= 1) {
    const reason = "further replicas would run beside the task that shoal.exclusive protects";
    return [scale, `${reason}; set the maximum to 1`];
  }
  const shared = writtenMounts(task.container).find((mount) => {
    const volumeLabels = mount.volume?.labels ?? {};
    if (isPerSlot(mount.source) || /\.Task\.(ID|Name)\b/.test(mount.source)) return false;
    if (hasOneWriter([volumeLabels], isExclusive(labels))) return true;
    return declaredWriters(volumeLabels) === null && localVolumes({ mounts: [mount] }).length > 0;
  });
  if (shared === undefined) return null;
  const advice = `set the maximum to 1, ${readOnlyAdvice}, or give it the label shoal.volume.writers=many`;
  return [scale, `several replicas would write to volume ${shared.source}; ${advice}`];
}

function refuse(
  spec: ServiceSpec,
  labels: readonly LabelDefinition[],
  reason: string,
): Conflict | null {
  const label = labels.find((candidate) => isSet(spec, candidate));
  return label === undefined ? null : [label, reason];
}

function isSet({ labels }: ServiceSpec, label: LabelDefinition): boolean {
  return labelText(label, labels) !== undefined;
}

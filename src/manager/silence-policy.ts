/** Defines how long the swarm waits for a silent node before each stage of failover. */
import { readLabel, shoalLabels } from "../model/labels.ts";
import type { Node } from "../model/node.ts";
import type { ServiceSpec } from "../model/service.ts";
import type { Labels } from "../model/stored.ts";
import { isPerSlot, localVolumes, writableExternalMounts } from "../model/task-volumes.ts";
import type { View } from "../store/types.ts";

/**
 * The time within which a node can return and keep its containers, even if replacements are
 * running.
 */
export const defaultNodeGraceMs = 60_000;
/** The time that a task waits for the node that has the only copy of its data. */
export const defaultDataWaitMs = 300_000;
/** The time after which Docker replaces the tasks of a silent node. */
export const dockerFailoverMs = 15_000;
/** After this time, the replaced tasks of a node are orphaned, which frees their addresses. */
export const orphanAfterMs = 86_400_000;

/** Returns true if the node is down and may return with its containers. */
export function isSilent(node: Node | undefined): boolean {
  return node?.state === "down" && node.silence?.hasLeft !== true;
}

/** Returns true if the node has been down for at least this long. */
export function isDownFor(node: Node, durationMs: number): boolean {
  return node.state === "down" && (node.silence?.elapsedMs ?? 0) >= durationMs;
}

/**
 * Returns true if the node has been down long enough to give up on its tasks permanently. This
 * never happens during a mass outage.
 */
export function mayAbandonTasks(node: Node, afterMs: number): boolean {
  return isDownFor(node, afterMs) && node.silence?.isMassOutage !== true;
}

export function nodeGraceMs({ labels }: ServiceSpec, view: View): number {
  return (
    readLabel(shoalLabels.nodeGrace, labels) ??
    readLabel(shoalLabels.nodeGrace, swarmLabels(view)) ??
    defaultNodeGraceMs
  );
}

/**
 * Returns how long a task of the service waits for the silent node that has its volumes. During a
 * mass outage, a task waits indefinitely if that node has the only copy of its data. Other tasks
 * then wait for the full time that is configured for the swarm.
 */
export function dataWaitMs(spec: ServiceSpec, node: Node, view: View): number {
  const isOnlyCopy = hasOneTask(spec) || localVolumes(spec.task.container).some(isPerSlot);
  const isMassOutage = node.silence?.isMassOutage === true;
  const swarmWaitMs = readLabel(shoalLabels.dataWait, swarmLabels(view)) ?? defaultDataWaitMs;
  const defaultMs =
    isOnlyCopy || isMassOutage ? swarmWaitMs : Math.min(swarmWaitMs, dockerFailoverMs);
  const waitMs = readLabel(shoalLabels.dataWait, spec.labels) ?? defaultMs;
  // A wait of zero declares the data disposable.
  return isOnlyCopy && isMassOutage && waitMs > 0 ? Number.POSITIVE_INFINITY : waitMs;
}

/** Returns a bind mount or remote volume that has only one writer, or null if there is none. */
export function singleWriterMount(spec: ServiceSpec): string | null {
  const sources = writableExternalMounts(spec.task.container);
  return (hasOneTask(spec) ? sources[0] : sources.find(isPerSlot)) ?? null;
}

/** Returns every duration of silence at which a stage begins for some service, in ascending order. */
export function stageDurationsMs(view: View): readonly number[] {
  const durations = new Set([
    dockerFailoverMs,
    defaultNodeGraceMs,
    defaultDataWaitMs,
    orphanAfterMs,
  ]);
  const add = (labels: Labels): void => {
    for (const durationMs of configuredWaits(labels))
      if (durationMs !== null) durations.add(durationMs);
  };
  add(swarmLabels(view));
  for (const { spec } of view.table("services").all()) add(spec.labels);
  return [...durations].sort((a, b) => a - b);
}

/** Returns true if a change of labels changes one of the waits. */
export function waitsDiffer(before: Labels = {}, after: Labels = {}): boolean {
  return configuredWaits(before).join() !== configuredWaits(after).join();
}

function configuredWaits(labels: Labels): readonly (number | null)[] {
  return [readLabel(shoalLabels.nodeGrace, labels), readLabel(shoalLabels.dataWait, labels)];
}

function hasOneTask({ mode }: ServiceSpec): boolean {
  if (mode.kind === "replicated") return mode.replicas === 1;
  return mode.kind === "replicated-job" && mode.totalCompletions === 1;
}

export function swarmLabels(view: View): Labels {
  const [cluster] = view.table("clusters").all();
  return cluster?.spec.labels ?? {};
}

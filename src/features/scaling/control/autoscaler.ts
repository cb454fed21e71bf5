/**
 * Decides the replica counts of services with `shoal.scale`. Its state is in the leader's memory, so
 * a new leader observes a whole window before it removes a task.
 */

import type { InstantMs } from "../../../lib/clock.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { clampToRange, readScalePolicy, type ScalePolicy } from "../../../model/scale-policy.ts";
import type { Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import type { Task } from "../../../model/task.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import { getReplicas, withReplicas } from "../model/count.ts";
import { changeIntervalMs, missingMetricMs } from "../model/limits.ts";
import { type Calculation, formatLoad, type MetricJson } from "../model/status.ts";
import { evaluateTarget, type Round } from "./metrics.ts";
import { QueuePoll, type QueueRequest } from "./queue-poll.ts";
import { limitGrowth } from "./rule.ts";

export interface ScaleDecision {
  readonly replicas: number;
  /** The load that has caused a change. */
  readonly reason: string;
  /** The metric that has been missing for a while, or null. */
  readonly missingMetric: string | null;
  readonly queueRequest: QueueRequest | null;
}

/** Returns null unless the count has room to change. Sleep and wake move it between 0 and 1. */
export function findActivePolicy(service: Service): ScalePolicy | null {
  const policy = readScalePolicy(service.spec);
  if (policy === null || policy.targets.length === 0) return null;
  const isAwake = getReplicas(service.spec) > 0 && !isAsleep(service);
  return isAwake && policy.max > Math.max(policy.min, 1) ? policy : null;
}

/** The autoscaler of one service. */
export class Autoscaler {
  readonly queue: QueuePoll = new QueuePoll();
  /** The last calculation, or null before the first one. */
  calculation: Calculation | null = null;
  /** The counts that were wanted within the window. Each is higher than those after it. */
  #wishes: { readonly count: number; readonly at: InstantMs }[] = [];
  #changedAt: InstantMs | null = null;
  #missingSince: InstantMs | null = null;

  decide(service: Service, policy: ScalePolicy, round: Round): ScaleDecision {
    const { view, now } = round;
    const current = getReplicas(service.spec);
    const live = [...view.table("tasks").by("service", service.id)].filter(isLive);
    const serving = live.filter((task) => isServing(task, view));
    const queueRequest = policy.queue && this.queue.next(policy.queue, serving, now);
    const load = { service, serving, queue: this.queue.read(now) };
    const targets = serving.length === 0 ? [] : policy.targets;
    const Metrics = targets.map((target) => evaluateTarget(target, load, round));
    const [highest] = Metrics.toSorted((a, b) => (b.Wanted ?? -1) - (a.Wanted ?? -1));
    const missing = Metrics.find(({ Wanted }) => Wanted === null);
    const isBlind = missing !== undefined || highest === undefined;
    const needed = Math.max(highest?.Wanted ?? 0, isBlind ? current : 0);
    const wanted = clampToRange(needed, policy);
    // The first wish is the current count, because the load before it is unknown.
    this.#recordWish(this.calculation === null ? Math.max(wanted, current) : wanted, policy, now);

    let step: Step = { replicas: current, text: describeRest(needed, policy, current) };
    if (wanted > current) step = this.#grow(current, wanted, live, now);
    else if (wanted < current) step = this.#shrink(service, wanted, live, policy, round);
    else if (highest === undefined) step = hold(current, "no task is running and ready");
    else if (missing !== undefined) step = hold(current, `the metric ${missing.Metric} is missing`);
    if (step.replicas !== current) this.#changedAt = now;
    this.calculation = { Metrics, Decision: step.text };
    return {
      replicas: step.replicas,
      reason: describeLoad(highest),
      missingMetric: this.#trackMissing(service, missing?.Metric ?? null, now),
      queueRequest,
    };
  }

  #recordWish(count: number, { downAfterMs }: ScalePolicy, now: InstantMs): void {
    const kept = this.#wishes.filter((wish) => wish.count > count && now - wish.at < downAfterMs);
    this.#wishes = [...kept, { count, at: now }];
  }

  #grow(current: number, wanted: number, live: readonly Task[], now: InstantMs): Step {
    const need = `the load needs ${countReplicas(wanted)}`;
    if (live.some(waitsForNode)) return hold(current, `${need}, but a task waits for a node`);
    if (this.#isSettling(now)) return hold(current, `${need}, but the count has just changed`);
    const replicas = limitGrowth(current, wanted);
    return { replicas, text: `${need}, so the service grows to ${replicas}` };
  }

  #shrink(
    service: Service,
    wanted: number,
    live: readonly Task[],
    policy: ScalePolicy,
    { view, now }: Round,
  ): Step {
    const current = getReplicas(service.spec);
    const need = `${countReplicas(wanted)} would be enough`;
    if (isUpdating(service, live, view))
      return hold(current, `${need}, but an update has not ended`);
    const blocker = this.#wishes.findLast(({ count }) => count >= current);
    if (blocker !== undefined) {
      const seconds = Math.ceil((blocker.at + policy.downAfterMs - now) / 1_000);
      const text = `${need}; the service shrinks in ${seconds} s if the load stays low`;
      return { replicas: current, text };
    }
    if (this.#isSettling(now)) return hold(current, `${need}, but the count has just changed`);
    const replicas = clampToRange(this.#wishes[0]?.count ?? wanted, policy);
    return { replicas, text: `${need}, so the service shrinks to ${replicas}` };
  }

  /** The samples show the effect of a change only after some reports. */
  #isSettling(now: InstantMs): boolean {
    return this.#changedAt !== null && now - this.#changedAt < changeIntervalMs;
  }

  /** A short gap is normal, and a new leader keeps the stored verdict until it knows better. */
  #trackMissing(service: Service, metric: string | null, now: InstantMs): string | null {
    this.#missingSince = metric === null ? null : (this.#missingSince ?? now);
    if (this.#missingSince === null) return null;
    return now - this.#missingSince >= missingMetricMs
      ? metric
      : (service.scaling?.missingMetric ?? null);
  }
}

/**
 * Returns the write of a decision about `decided`, or null if there is nothing to write or the
 * service has changed since. It leaves the spec version alone, so it is neither an update nor a
 * conflict for users.
 */
export function storeDecision(
  view: View,
  decided: Service,
  { replicas, reason, missingMetric }: ScaleDecision,
  wallClockNow: InstantMs,
): Action | null {
  const service = view.table("services").get(decided.id);
  if (service?.specVersion !== decided.specVersion || findActivePolicy(service) === null)
    return null;
  const from = getReplicas(service.spec);
  if (from !== getReplicas(decided.spec)) return null;
  if (replicas === from && missingMetric === (service.scaling?.missingMetric ?? null)) return null;
  const lastChange =
    replicas === from
      ? (service.scaling?.lastChange ?? null)
      : { at: wallClockNow, from, to: replicas, reason };
  const spec = withReplicas(service.spec, replicas);
  return updateRow("services", service, { spec, scaling: { lastChange, missingMetric } });
}

interface Step {
  readonly replicas: number;
  readonly text: string;
}

function hold(current: number, reason: string): Step {
  return { replicas: current, text: `${reason}, so the count stays` };
}

/** Canaries get a share of their own, so their load says nothing about the other tasks. */
function isServing({ status, nodeId, isCanary }: Task, view: View): boolean {
  if (status.state !== "running" || status.isUnready === true || isCanary === true) return false;
  return view.table("nodes").get(nodeId ?? "")?.state !== "down";
}

function waitsForNode({ status, nodeId }: Task): boolean {
  return nodeId === null && status.state === "pending" && status.error !== null;
}

function isUpdating(service: Service, live: readonly Task[], view: View): boolean {
  const state = service.updateStatus?.state;
  if (service.canary != null) return true;
  // An update has no status until the orchestrator has begun it.
  if (state === undefined) return live.some((task) => isDirty(task, service, view));
  return state !== "completed" && state !== "rollback_completed";
}

function describeRest(needed: number, { min, max }: ScalePolicy, current: number): string {
  if (needed > max) return `the load needs ${countReplicas(needed)}, but the maximum is ${max}`;
  if (needed >= current) return "the count matches the load";
  return min === 0 ? "one task runs until the service sleeps" : "the count is at its minimum";
}

function describeLoad(metric: MetricJson | undefined): string {
  if (metric?.Value == null) return "";
  const [value, target] = [metric.Value, metric.Target].map((n) => formatLoad(metric.Metric, n));
  return `${metric.Metric} at ${value} per task, with a target of ${target}`;
}

function countReplicas(count: number): string {
  return `${count} ${count === 1 ? "replica" : "replicas"}`;
}

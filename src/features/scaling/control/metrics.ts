/** Evaluates each target of a service against the samples. */

import type { InstantMs } from "../../../lib/clock.ts";
import { findHttpNetwork, isProxyTask } from "../../../manager/common/proxy-network.ts";
import { mayStillRoute } from "../../../model/node.ts";
import type { ScaleTarget } from "../../../model/scale-policy.ts";
import type { Service } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { isBefore, isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import type { QueueReading, TrafficKind } from "../../../wire/scaling.ts";
import { getReplicas } from "../model/count.ts";
import { downNodeMsMax } from "../model/limits.ts";
import type { MetricJson } from "../model/status.ts";
import { computeFromTasks, computeFromTotal } from "./rule.ts";
import type { ScaleSamples } from "./samples.ts";

/** What one round of decisions reads. */
export interface Round {
  readonly view: View;
  /** The time on the monotonic clock. */
  readonly now: InstantMs;
  readonly samples: ScaleSamples;
  /** Caches the name of a node that does not report, by kind of traffic and network. */
  readonly silentNodes: Map<string, string | null>;
}

export interface ServiceLoad {
  readonly service: Service;
  /** The tasks that run and are ready, apart from canaries. There is at least one. */
  readonly serving: readonly Task[];
  readonly queue: QueueReading;
}

type Outcome = Pick<MetricJson, "Value" | "Wanted" | "Problem">;

export function evaluateTarget(target: ScaleTarget, load: ServiceLoad, round: Round): MetricJson {
  const { metric, perTask } = target;
  const outcome =
    metric === "cpu"
      ? evaluateCpu(perTask, load, round)
      : metric === "queue"
        ? evaluateQueue(perTask, load)
        : evaluateTraffic(metric, perTask, load.service, round);
  return { Metric: metric, Target: perTask, ...outcome };
}

function evaluateCpu(target: number, { service, serving }: ServiceLoad, round: Round): Outcome {
  const measured = serving.flatMap((task) => round.samples.getCpu(task, round.now) ?? []);
  if (measured.length === 0) return unknown("no node has reported the CPU use of a task");
  const current = getReplicas(service.spec);
  const Wanted = computeFromTasks(current, target, {
    measured,
    missing: serving.length - measured.length,
    starting: Math.max(0, current - serving.length),
    busy: Math.max(target, (service.spec.task.reservations?.nanoCpus ?? 0) / 1e9),
  });
  const Value = measured.reduce((sum, cores) => sum + cores, 0) / measured.length;
  return { Value, Wanted, Problem: null };
}

function evaluateQueue(target: number, { service, queue }: ServiceLoad): Outcome {
  if ("problem" in queue) return unknown(queue.problem);
  return fromTotal(getReplicas(service.spec), target, queue.length);
}

/** The traffic of a node that does not report can only add to the total, so growth needs no wait. */
function evaluateTraffic(
  kind: TrafficKind,
  target: number,
  service: Service,
  round: Round,
): Outcome {
  const current = getReplicas(service.spec);
  const outcome = fromTotal(current, target, round.samples.getOpen(service.id, kind, round.now));
  const silent = (outcome.Wanted ?? 0) < current ? findSilentNode(kind, service, round) : null;
  return silent === null ? outcome : unknown(`node ${silent} does not report its ${kind}`);
}

function fromTotal(current: number, target: number, total: number): Outcome {
  return {
    Value: total / current,
    Wanted: computeFromTotal(current, target, total),
    Problem: null,
  };
}

function unknown(problem: string): Outcome {
  return { Value: null, Wanted: null, Problem: problem };
}

/** Returns the name of a node that may route this traffic to the service, and does not report it. */
function findSilentNode(kind: TrafficKind, { endpoint }: Service, round: Round): string | null {
  const httpNetworkId = findHttpNetwork(round.view)?.id;
  const addresses = endpoint?.virtualAddresses ?? [];
  const networkIds =
    kind === "requests"
      ? [httpNetworkId ?? ""]
      : addresses.map(({ networkId }) => networkId).filter((id) => id !== httpNetworkId);
  for (const networkId of networkIds) {
    const key = `${kind}/${networkId}`;
    if (!round.silentNodes.has(key)) round.silentNodes.set(key, search(kind, networkId, round));
    const name = round.silentNodes.get(key);
    if (name != null) return name;
  }
  return null;
}

function search(
  kind: TrafficKind,
  networkId: string,
  { view, samples, now }: Round,
): string | null {
  for (const nodeId of listRoutingNodes(kind, networkId, view)) {
    const node = view.table("nodes").get(nodeId);
    if (node === undefined || !mayStillRoute(node, downNodeMsMax)) continue;
    if (samples.getCountedSince(nodeId, kind, now) === null) {
      return node.description?.hostname ?? nodeId;
    }
  }
  return null;
}

function* listRoutingNodes(kind: TrafficKind, networkId: string, view: View): Iterable<string> {
  if (view.table("networks").get(networkId)?.spec.ingress === true) {
    for (const { id } of view.table("nodes").all()) yield id;
    return;
  }
  for (const task of view.table("tasks").by("network", networkId)) {
    const { nodeId, status } = task;
    if (nodeId === null || isBefore(status.state, "assigned") || isTerminal(status.state)) continue;
    if (kind === "connections" || isProxyTask(task)) yield nodeId;
  }
}

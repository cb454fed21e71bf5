/**
 * A manager's metrics for nodes, services, tasks, networks and Raft. They use swarmkit's names
 * where swarmkit has an equivalent.
 */

import { present } from "../lib/assert.ts";
import type { InstantMs } from "../lib/clock.ts";
import { Histogram } from "../lib/histogram.ts";
import { eachInSteps, mapInSteps, type Steps } from "../lib/steps.ts";
import { assessServices } from "../manager/health/service-health.ts";
import { proxyContainerId } from "../model/http-routes.ts";
import { currentConditions } from "../model/node-conditions.ts";
import { readScalePolicy } from "../model/scale-policy.ts";
import type { Service } from "../model/service.ts";
import { taskStates } from "../model/task-state.ts";
import type { RaftStatus } from "../raft/types.ts";
import type { Change, TableName, View } from "../store/types.ts";
import { backupFamilies } from "./backups.ts";
import { certificateFamilies } from "./http.ts";
import { type Family, family, gauge, gaugesInSteps, histograms, writeLabels } from "./text.ts";
import { volumeFamilies } from "./volumes.ts";

export interface ManagerMetrics {
  readonly view: View;
  readonly raft: RaftStatus;
  /** Whether this manager is the leader and has caught up with the log. */
  readonly isLeader: boolean;
  readonly isFrozen: boolean;
  /** The time from a proposal to its commit on this manager, in seconds. */
  readonly proposals: Histogram;
  readonly now: InstantMs;
}

/** Records task state transitions, which cannot be derived from the rows at scrape time. */
export class TaskRecorder {
  /** The time from a task's creation until it is running, in seconds. */
  readonly delays: Histogram = new Histogram([0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300]);
  /** The number of failed and rejected tasks, keyed by serialized labels. */
  readonly failures: Map<string, number> = new Map();

  observe(changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.table !== "tasks" || change.before === null || change.after === null) continue;
      const { before, after } = change;
      const { state } = after.status;
      if (state === before.status.state) continue;
      if (state === "running") {
        this.delays.observe(Math.max(0, after.meta.updatedAt - after.meta.createdAt) / 1000);
      } else if (state === "failed" || state === "rejected") {
        const labels = writeLabels({ service_name: after.serviceName, state });
        this.failures.set(labels, (this.failures.get(labels) ?? 0) + 1);
      }
    }
  }
}

/** Returns the metrics that every node reports. `nodeId` is empty if the node is not in a swarm. */
export function membershipFamilies(
  nodeId: string,
  clusterId: string,
  isManager: boolean,
): readonly Family[] {
  const labels = writeLabels({ node_id: nodeId, swarm_id: clusterId });
  return [
    family(
      "gauge",
      "swarm_node_info",
      "The node and swarm IDs of this node.",
      nodeId === "" ? [] : [[labels, 1]],
    ),
    gauge("swarm_node_manager", "Whether this node is a manager.", Number(isManager)),
  ];
}

export function* managerFamilies(
  metrics: ManagerMetrics,
  tasks: TaskRecorder,
): Steps<readonly Family[]> {
  const { view, raft, isLeader, proposals } = metrics;
  const total = (name: TableName) =>
    gauge(`swarm_manager_${name}_total`, `Number of ${name}.`, view.table(name).size);
  return [
    gauge("swarm_manager_leader", "Whether this manager is the leader.", Number(isLeader)),
    ...(["services", "networks", "secrets", "configs"] as const).map(total),
    ...(yield* nodeFamilies(view)),
    ...(yield* taskFamilies(view, metrics.now)),
    ...(yield* serviceFamilies(view, metrics.now)),
    yield* networkFamily(view),
    ...backupFamilies(view, metrics.now),
    ...volumeFamilies(view, metrics.now),
    ...(yield* certificateFamilies(view)),
    histograms(
      "swarm_dispatcher_scheduling_delay_seconds",
      "Time from a task's creation until it is running.",
      [["", tasks.delays]],
    ),
    family("counter", "shoal_task_failures_total", "Tasks that failed.", tasks.failures),
    histograms("swarm_raft_transaction_latency_seconds", "Time from a proposal to its commit.", [
      ["", proposals],
    ]),
    ...raftFamilies(raft),
    gauge(
      "shoal_raft_frozen",
      "Whether the managers' disks accept no change.",
      Number(metrics.isFrozen),
    ),
    alertFamily(view),
  ];
}

function alertFamily(view: View): Family {
  const firing = [...view.table("alerts").by("state", "open")].filter(
    ({ calmSince }) => calmSince === null,
  );
  const labels = firing.map(({ rule, severity, subject }) =>
    writeLabels({ rule, severity, kind: subject.kind, subject: subject.name }),
  );
  return family(
    "gauge",
    "shoal_alert_firing",
    "An alert of the managers that is firing. The value is always 1.",
    [...new Set(labels)].map((one) => [one, 1]),
  );
}

function* nodeFamilies(view: View): Steps<readonly Family[]> {
  const counts = { unknown: 0, down: 0, ready: 0, disconnected: 0 };
  const nodes = yield* mapInSteps(view.table("nodes").all(), (node) => {
    counts[node.state] += 1;
    return node;
  });
  return [
    family(
      "gauge",
      "swarm_manager_nodes",
      "Number of nodes by state.",
      Object.entries(counts).map(([state, count]) => [writeLabels({ state }), count]),
    ),
    yield* gaugesInSteps(
      "shoal_node_ready",
      "Whether the node is in the ready state.",
      nodes,
      ({ id, description, spec: { availability }, state }) => {
        const labels = { node_id: id, node_name: description?.hostname ?? "", availability };
        return [[writeLabels(labels), Number(state === "ready")]];
      },
    ),
    yield* gaugesInSteps(
      "shoal_node_condition",
      "A condition that the node has. The cause is its largest consumer, if that is known.",
      nodes,
      (node) =>
        currentConditions(node).map(({ kind, effect, cause = "" }) => [
          writeLabels({
            node_id: node.id,
            node_name: node.description?.hostname ?? "",
            condition: kind,
            effect,
            // The amount would start a new series each time it changes.
            cause: cause.replace(/ \([^()]*\)$/, ""),
          }),
          1,
        ]),
    ),
  ];
}

function* taskFamilies(view: View, now: InstantMs): Steps<readonly Family[]> {
  const tasks = view.table("tasks");
  const counts = new Map(taskStates.map((state) => [state, tasks.count("state", state)]));
  for (const { status } of tasks.by("http-proxy", "all")) {
    counts.set(status.state, (counts.get(status.state) ?? 0) - 1);
  }
  let oldestPendingAt = now;
  yield* eachInSteps(tasks.by("state", "pending"), ({ meta, attached }) => {
    if (attached?.id !== proxyContainerId && meta.createdAt < oldestPendingAt)
      oldestPendingAt = meta.createdAt;
  });
  return [
    family(
      "gauge",
      "swarm_manager_tasks_total",
      "Number of tasks by state.",
      [...counts].map(([state, count]) => [writeLabels({ state }), count]),
    ),
    gauge(
      "shoal_tasks_longest_wait_seconds",
      "Age of the oldest pending task.",
      (now - oldestPendingAt) / 1000,
    ),
  ];
}

function* serviceFamilies(view: View, now: InstantMs): Steps<readonly Family[]> {
  const rows = [...view.table("services").all()];
  const verdicts = yield* assessServices(rows, view, now);
  const services = yield* mapInSteps(rows, (service) => ({
    labels: serviceLabels(service),
    service,
    health: present(verdicts.get(service.id), `the verdict on service ${service.id}`),
    update: service.updateStatus?.state,
  }));
  const scaleBound = (bound: "min" | "max") =>
    gaugesInSteps(
      `shoal_service_scale_${bound}`,
      `The ${bound}imum replica count of a service with the label shoal.scale.`,
      services,
      ({ labels, service }) => {
        const policy = readScalePolicy(service.spec);
        return policy === null ? [] : [[labels, policy[bound]]];
      },
    );
  return [
    yield* gaugesInSteps(
      "shoal_service_tasks_wanted",
      "Number of tasks of a service that should be running. It is 0 for a job between runs.",
      services,
      ({ labels, health }) => [[labels, health.wanted]],
    ),
    yield* gaugesInSteps(
      "shoal_service_tasks_running",
      "Number of running tasks of a service.",
      services,
      ({ labels, health }) => [[labels, health.running]],
    ),
    yield* scaleBound("min"),
    yield* scaleBound("max"),
    yield* gaugesInSteps(
      "shoal_service_state",
      "The verdict on a service, as in shoal service explain. The value is always 1.",
      services,
      ({ service, health }) => [[serviceLabels(service, { state: health.state }), 1]],
    ),
    yield* gaugesInSteps(
      "shoal_service_recent_failures",
      "Tasks of a service that are known to have ended on their own in the last 15 minutes.",
      services,
      ({ labels, health }) => [[labels, health.recentFailures]],
    ),
    yield* gaugesInSteps(
      "shoal_service_next_run_timestamp_seconds",
      "When a scheduled job runs next.",
      services,
      ({ labels, health: { nextRunAt } }) =>
        nextRunAt === null ? [] : [[labels, nextRunAt / 1000]],
    ),
    yield* gaugesInSteps(
      "shoal_service_skipped_runs",
      "Scheduled runs that were skipped because the current run of a job has not ended.",
      services,
      ({ labels, service, health }) =>
        service.job?.scheduledAt === undefined ? [] : [[labels, health.skippedRuns]],
    ),
    yield* gaugesInSteps(
      "shoal_service_update_paused",
      "Whether an update or rollback of the service is paused after a failure.",
      services,
      ({ labels, update }) => [[labels, Number(update?.endsWith("paused") ?? false)]],
    ),
  ];
}

function serviceLabels({ id, spec }: Service, more: Readonly<Record<string, string>> = {}): string {
  return writeLabels({
    service_id: id,
    service_name: spec.name,
    stack: spec.labels["com.docker.stack.namespace"] ?? "",
    ...more,
  });
}

function* networkFamily(view: View): Steps<Family> {
  const samples: [string, number][] = [];
  for (const { id, spec, subnet } of view.table("networks").all()) {
    const count = view.table("tasks").count("network", id);
    samples.push([writeLabels({ network_name: spec.name, subnet }), count]);
    yield;
  }
  return family("gauge", "shoal_network_tasks", "Tasks with an address on a network.", samples);
}

function raftFamilies(raft: RaftStatus): readonly Family[] {
  const peers = raft.progress.filter(({ id }) => id !== raft.id);
  return [
    gauge(
      "shoal_raft_has_leader",
      "Whether this manager knows a leader.",
      Number(raft.leader !== null),
    ),
    gauge("shoal_raft_term", "Current Raft term.", raft.term),
    gauge("shoal_raft_members", "Number of voting managers.", raft.membership.voters.length),
    gauge(
      "shoal_raft_committed_index",
      "Index of the last entry known to be committed.",
      raft.commit,
    ),
    gauge(
      "shoal_raft_applied_index",
      "Index of the last entry applied to the store.",
      raft.applied,
    ),
    gauge(
      "shoal_raft_log_entries",
      "Number of entries in the Raft log.",
      raft.lastIndex - raft.firstIndex + 1,
    ),
    family(
      "gauge",
      "shoal_raft_peer_behind_entries",
      "On the leader: entries that another manager does not have yet.",
      peers.map(({ id, match }) => [writeLabels({ peer: id }), raft.lastIndex - match]),
    ),
    family(
      "gauge",
      "shoal_raft_peer_active",
      "On the leader: whether another manager has responded recently.",
      peers.map(({ id, active }) => [writeLabels({ peer: id }), Number(active)]),
    ),
  ];
}

/** The swarm as one manager knows it: nodes, services, tasks, networks and its Raft, with swarmkit's names where it has them. */

import type { ServiceCounts } from "../backend/services.ts";
import type { InstantMs } from "../lib/clock.ts";
import { Histogram } from "../lib/histogram.ts";
import { eachInSteps, mapInSteps, type Steps } from "../lib/steps.ts";
import type { Service } from "../model/service.ts";
import { taskStates } from "../model/task-state.ts";
import type { RaftStatus } from "../raft/types.ts";
import type { Change, TableName, View } from "../store/types.ts";
import { type Family, family, gauge, histograms, writeLabels } from "./text.ts";

export interface ManagerFigures {
  readonly view: View;
  readonly raft: RaftStatus;
  /** This manager leads, and knows everything. */
  readonly leads: boolean;
  /** From a proposal to its commit here, in seconds. */
  readonly proposals: Histogram;
  readonly counts: (serviceId: string) => ServiceCounts;
  readonly now: InstantMs;
}

/** Counts changes of tasks, because the rows alone do not tell them later. */
export class TaskRecorder {
  /** From a task's creation until it runs, in seconds. */
  readonly delays: Histogram = new Histogram([0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300]);
  /** Tasks that ended in failure, by written labels. */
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

/** Of every node, manager or not; `nodeId` is empty outside of a swarm. */
export function membershipFamilies(
  nodeId: string,
  clusterId: string,
  isManager: boolean,
): readonly Family[] {
  const labels = writeLabels({ node_id: nodeId, swarm_id: clusterId });
  return [
    family("gauge", "swarm_node_info", "This node's place.", nodeId === "" ? [] : [[labels, 1]]),
    gauge("swarm_node_manager", "Whether this node is a manager.", Number(isManager)),
  ];
}

export function* managerFamilies(
  figures: ManagerFigures,
  tasks: TaskRecorder,
): Steps<readonly Family[]> {
  const { view, raft, leads, proposals } = figures;
  const total = (name: TableName) =>
    gauge(`swarm_manager_${name}_total`, `Number of ${name}.`, view.table(name).size);
  return [
    gauge("swarm_manager_leader", "Whether this manager leads.", Number(leads)),
    ...(["services", "networks", "secrets", "configs"] as const).map(total),
    ...nodeFamilies(view),
    ...(yield* taskFamilies(view, figures.now)),
    ...serviceFamilies(view, figures.counts),
    yield* networkFamily(view),
    histograms(
      "swarm_dispatcher_scheduling_delay_seconds",
      "From a task's creation until it runs.",
      [["", tasks.delays]],
    ),
    family("counter", "shoal_task_failures_total", "Tasks that failed.", tasks.failures),
    histograms("swarm_raft_transaction_latency_seconds", "From a proposal to its commit.", [
      ["", proposals],
    ]),
    ...raftFamilies(raft),
  ];
}

function nodeFamilies(view: View): readonly Family[] {
  const states = ["unknown", "down", "ready", "disconnected"] as const;
  const nodes = [...view.table("nodes").all()];
  return [
    family(
      "gauge",
      "swarm_manager_nodes",
      "Number of nodes by state.",
      states.map((state) => [
        writeLabels({ state }),
        nodes.filter((node) => node.state === state).length,
      ]),
    ),
    family(
      "gauge",
      "shoal_node_ready",
      "Whether the managers hear from a node.",
      nodes.map(({ id, description, spec, state }) => [
        writeLabels({
          node_id: id,
          node_name: description?.hostname ?? "",
          availability: spec.availability,
        }),
        Number(state === "ready"),
      ]),
    ),
  ];
}

function* taskFamilies(view: View, now: InstantMs): Steps<readonly Family[]> {
  const counts = new Map(taskStates.map((state) => [state, 0]));
  let waitsSince = now;
  yield* eachInSteps(view.table("tasks").all(), ({ status, meta }) => {
    counts.set(status.state, (counts.get(status.state) ?? 0) + 1);
    if (status.state === "pending" && meta.createdAt < waitsSince) waitsSince = meta.createdAt;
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
      "How long the oldest task without a node waits.",
      (now - waitsSince) / 1000,
    ),
  ];
}

function serviceFamilies(view: View, countsOf: ManagerFigures["counts"]): readonly Family[] {
  const services = [...view.table("services").all()].map((service) => ({
    labels: labelsOf(service),
    counts: countsOf(service.id),
    update: service.updateStatus?.state,
  }));
  return [
    family(
      "gauge",
      "shoal_service_tasks_wanted",
      "Tasks of a service that are to run.",
      services.map(({ labels, counts }) => [labels, counts.desired]),
    ),
    family(
      "gauge",
      "shoal_service_tasks_running",
      "Tasks of a service that run.",
      services.map(({ labels, counts }) => [labels, counts.running]),
    ),
    family(
      "gauge",
      "shoal_service_update_paused",
      "Whether an update of the service or its way back stands still after a failure.",
      services.map(({ labels, update }) => [labels, Number(update?.endsWith("paused") ?? false)]),
    ),
  ];
}

function labelsOf({ id, spec }: Service): string {
  return writeLabels({
    service_id: id,
    service_name: spec.name,
    stack: spec.labels["com.docker.stack.namespace"] ?? "",
  });
}

function* networkFamily(view: View): Steps<Family> {
  const samples: [string, number][] = [];
  for (const { id, spec, subnet } of view.table("networks").all()) {
    const tasks = yield* mapInSteps(view.table("tasks").by("network", id), (task) => task);
    samples.push([writeLabels({ network_name: spec.name, subnet }), tasks.length]);
  }
  return family("gauge", "shoal_network_tasks", "Tasks with an address on a network.", samples);
}

function raftFamilies(raft: RaftStatus): readonly Family[] {
  const peers = raft.progress.filter(({ id }) => id !== raft.id);
  return [
    gauge("shoal_raft_has_leader", "Whether a leader is known here.", Number(raft.leader !== null)),
    gauge("shoal_raft_term", "Grows with each election.", raft.term),
    gauge("shoal_raft_members", "Managers that vote.", raft.membership.voters.length),
    gauge("shoal_raft_committed_index", "Last committed entry known here.", raft.commit),
    gauge("shoal_raft_applied_index", "Last entry that is in the rows here.", raft.applied),
    gauge("shoal_raft_log_entries", "Entries kept.", raft.lastIndex - raft.firstIndex + 1),
    family(
      "gauge",
      "shoal_raft_peer_behind_entries",
      "On the leader: entries that another manager does not have yet.",
      peers.map(({ id, match }) => [writeLabels({ peer: id }), raft.lastIndex - match]),
    ),
    family(
      "gauge",
      "shoal_raft_peer_active",
      "On the leader: whether another manager was heard lately.",
      peers.map(({ id, active }) => [writeLabels({ peer: id }), Number(active)]),
    ),
  ];
}

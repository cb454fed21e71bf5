/** The leader's memory of the load that the nodes report. All times are on the monotonic clock. */
import type { InstantMs } from "../../../lib/clock.ts";
import { readScalePolicy } from "../../../model/scale-policy.ts";
import type { Task } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";
import type {
  ScaleReport,
  ServiceSample,
  TrafficCount,
  TrafficKind,
} from "../../../wire/scaling.ts";
import {
  reportAgeMsMax,
  reportedValueMax,
  reportsKept,
  servicesPerReportMax,
  tasksPerReportMax,
} from "../model/limits.ts";

const trafficKinds: readonly TrafficKind[] = ["connections", "requests"];

interface Report {
  readonly at: InstantMs;
  readonly counted: readonly TrafficKind[];
  readonly samples: ReadonlyMap<string, ServiceSample>;
}

interface NodeReports {
  readonly sequence: number;
  /** The newest one is first. They have no gap between them. */
  readonly reports: readonly Report[];
  readonly countedSince: ReadonlyMap<TrafficKind, InstantMs>;
}

export class ScaleSamples {
  readonly #nodes = new Map<string, NodeReports>();
  /** The nodes that have recently reported traffic, and the time of the last connection, by service ID. */
  readonly #services = new Map<string, { nodeIds: Set<string>; lastTrafficAt: InstantMs | null }>();

  /** Drops what is malformed, and what concerns other nodes' tasks or services without a range. */
  receive(nodeId: string, message: unknown, view: View, now: InstantMs): void {
    const { sequence, counted: kinds, services } = message as Partial<ScaleReport>;
    if (!isAmount(sequence) || !Array.isArray(kinds) || !Array.isArray(services)) return;
    if (services.length > servicesPerReportMax) return;
    const counted = trafficKinds.filter((kind) => kinds.includes(kind));
    const samples = parseSamples(services, nodeId, view);
    const known = this.#listReports(nodeId, now).length > 0 ? this.#nodes.get(nodeId) : undefined;
    const before = known?.sequence === sequence - 1 ? known : undefined;
    this.#nodes.set(nodeId, {
      sequence,
      reports: [{ at: now, counted, samples }, ...(before?.reports ?? [])].slice(0, reportsKept),
      countedSince: new Map(counted.map((kind) => [kind, before?.countedSince.get(kind) ?? now])),
    });
    for (const { serviceId, connections, requests } of samples.values()) {
      if (connections === undefined && requests === undefined) continue;
      const nodeIds = this.#services.get(serviceId)?.nodeIds ?? new Set();
      const lastTrafficAt = connections === undefined ? this.getLastTrafficAt(serviceId) : now;
      this.#services.set(serviceId, { nodeIds: nodeIds.add(nodeId), lastTrafficAt });
    }
  }

  forgetNode(nodeId: string): void {
    this.#nodes.delete(nodeId);
    for (const { nodeIds } of this.#services.values()) nodeIds.delete(nodeId);
  }

  forgetService(serviceId: string): void {
    this.#services.delete(serviceId);
  }

  /** Returns the cores that the task has recently used, or null if that is unknown. */
  getCpu(task: Pick<Task, "id" | "serviceId" | "nodeId">, now: InstantMs): number | null {
    const values = this.#listReports(task.nodeId ?? "", now).flatMap(
      ({ samples }) => samples.get(task.serviceId)?.cpu?.[task.id] ?? [],
    );
    return values.length === 0 ? null : average(values);
  }

  /** Returns the recent number of open connections or requests on the nodes that report. */
  getOpen(serviceId: string, kind: TrafficKind, now: InstantMs): number {
    let total = 0;
    for (const nodeId of this.#services.get(serviceId)?.nodeIds ?? []) {
      const reports = this.#listReports(nodeId, now).filter((r) => r.counted.includes(kind));
      total += average(reports.map(({ samples }) => samples.get(serviceId)?.[kind]?.open ?? 0));
    }
    return total;
  }

  /**
   * Returns when a node last reported an open or new connection, or null if none has. For a service
   * that can sleep, connections include the requests that it does not ignore.
   */
  getLastTrafficAt(serviceId: string): InstantMs | null {
    return this.#services.get(serviceId)?.lastTrafficAt ?? null;
  }

  /** Returns since when the node has reported this traffic without a gap, or null if it does not now. */
  getCountedSince(nodeId: string, kind: TrafficKind, now: InstantMs): InstantMs | null {
    if (this.#listReports(nodeId, now).length === 0) return null;
    return this.#nodes.get(nodeId)?.countedSince.get(kind) ?? null;
  }

  #listReports(nodeId: string, now: InstantMs): readonly Report[] {
    const reports = this.#nodes.get(nodeId)?.reports ?? [];
    return reports[0] !== undefined && now - reports[0].at <= reportAgeMsMax ? reports : [];
  }
}

function parseSamples(values: readonly unknown[], nodeId: string, view: View): Report["samples"] {
  const samples = new Map<string, ServiceSample>();
  let tasksLeft = tasksPerReportMax;
  for (const value of values) {
    const { serviceId, cpu, connections, requests } = (value ?? {}) as Partial<ServiceSample>;
    const service = typeof serviceId === "string" && view.table("services").get(serviceId);
    if (!service || readScalePolicy(service.spec) === null) continue;
    const tasks = typeof cpu === "object" ? Object.entries(cpu ?? {}).slice(0, tasksLeft) : [];
    tasksLeft -= tasks.length;
    const isOwn = (task: Task | undefined) =>
      task?.nodeId === nodeId && task.serviceId === service.id;
    samples.set(service.id, {
      serviceId: service.id,
      cpu: Object.fromEntries(
        tasks.filter(([id, cores]) => isAmount(cores) && isOwn(view.table("tasks").get(id))),
      ),
      ...parseTraffic("connections", connections),
      ...parseTraffic("requests", requests),
    });
  }
  return samples;
}

function parseTraffic(kind: TrafficKind, count: TrafficCount | undefined): Partial<ServiceSample> {
  const { open, opened } = count ?? {};
  return isAmount(open) && isAmount(opened) && open + opened > 0
    ? { [kind]: { open, opened } }
    : {};
}

export function isAmount(value: unknown): value is number {
  return typeof value === "number" && value >= 0 && value <= reportedValueMax;
}

function average(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / Math.max(1, values.length);
}

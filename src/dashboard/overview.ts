/**
 * Builds the overview for browsers from the manager's rows, and computes the changes between two
 * overviews.
 */

import type { ManagedVolumeView } from "../backend/managed-volumes.ts";
import type { ManagerStatus } from "../backend/nodes.ts";
import {
  formatCertificate,
  formatErrorRate,
  formatLatency,
  formatRate,
  formatReason,
  formatTarget,
  formatTasks,
} from "../features/http/model/format.ts";
import { isWildcard } from "../features/http/model/label-parsers.ts";
import type { RouteStatus } from "../features/http/model/status.ts";
import { readUpgradeRecord, upgradeConfigName } from "../features/maintenance/model/upgrade.ts";
import { findLastBackup, volumeCheckIntervalMs } from "../features/volumes/model/managed-volume.ts";
import { eachInSteps, filterInSteps, mapInSteps, type Steps } from "../lib/steps.ts";
import { currentTraffic } from "../model/canary.ts";
import { describedLevel } from "../model/feature-level.ts";
import { readLabel, shoalLabels } from "../model/labels.ts";
import type { Network } from "../model/network.ts";
import type { Node, NodeLoad } from "../model/node.ts";
import { currentConditions, describeCondition } from "../model/node-conditions.ts";
import { readScalePolicy } from "../model/scale-policy.ts";
import type { Secret } from "../model/secret.ts";
import { isJob, type RolloutOperation, type Service, type ServiceSpec } from "../model/service.ts";
import { healthStates, type ServiceHealth } from "../model/service-health.ts";
import { formatSlot, type Task } from "../model/task.ts";
import { errorWithNotice } from "../model/task-notice.ts";
import { isTerminal } from "../model/task-state.ts";
import {
  type FileRow,
  type HealthRow,
  type LoadRow,
  type NetworkRow,
  type NodeRow,
  type Overview,
  overviewKinds,
  type RouteRow,
  type ServiceRow,
  type TaskRow,
  type UpgradeRow,
  type VolumeRow,
} from "./page/overview.ts";

export interface ClusterRows {
  readonly nodes: readonly Node[];
  readonly managers: readonly ManagerStatus[];
  readonly loads: ReadonlyMap<string, NodeLoad>;
  readonly services: readonly Service[];
  readonly health: ReadonlyMap<string, ServiceHealth>;
  readonly tasks: readonly Task[];
  readonly networks: readonly Network[];
  readonly secrets: readonly Secret[];
  readonly configs: readonly Secret[];
  readonly volumes: readonly ManagedVolumeView[];
  readonly routes: OverviewMaps["routes"];
  readonly stacks: OverviewMaps["stacks"];
}

/** The server's representation of an overview, with one map per kind, keyed by ID. */
export type OverviewMaps = {
  readonly [Kind in keyof Overview]: ReadonlyMap<string, Overview[Kind][string]>;
};

/**
 * Builds overviews. Unchanged rows keep their object identity, so changes can be found without
 * comparing fields.
 */
export class OverviewWriter {
  readonly #cache = new WeakMap<object, unknown>();
  #loads: { readonly source: ClusterRows["loads"]; readonly rows: OverviewMaps["loads"] } | null =
    null;

  *write(rows: ClusterRows): Steps<OverviewMaps> {
    const managers = new Map(rows.managers.map((status) => [status.nodeId, status]));
    if (this.#loads?.source !== rows.loads) {
      this.#loads = { source: rows.loads, rows: byId(yield* mapInSteps(rows.loads, loadRow)) };
    }
    return {
      nodes: byId(yield* mapInSteps(rows.nodes, (node) => nodeRow(node, managers.get(node.id)))),
      loads: this.#loads.rows,
      services: yield* this.#rowsById(rows.services, serviceRow),
      health: byId(
        yield* mapInSteps(rows.health, ([id, health]) =>
          this.#convertCached(health, () => healthRow(id, health)),
        ),
      ),
      tasks: yield* this.#rowsById(yield* filterInSteps(rows.tasks, isVisibleTask), taskRow),
      networks: yield* this.#rowsById(rows.networks, networkRow),
      secrets: yield* this.#rowsById(rows.secrets, fileRow),
      configs: yield* this.#rowsById(rows.configs, fileRow),
      volumes: byId(yield* mapInSteps(rows.volumes, volumeRow)),
      routes: rows.routes,
      stacks: rows.stacks,
      upgrades: byId(
        rows.configs.filter(({ spec }) => spec.name === upgradeConfigName).flatMap(upgradeRows),
      ),
    };
  }

  *#rowsById<From extends { readonly id: string }, Row>(
    rows: readonly From[],
    convert: (from: From) => Row,
  ): Steps<ReadonlyMap<string, Row>> {
    const converted = new Map<string, Row>();
    yield* eachInSteps(rows, (row) => converted.set(row.id, this.#convertCached(row, convert)));
    return converted;
  }

  #convertCached<From extends object, Row>(from: From, convert: (from: From) => Row): Row {
    const converted = this.#cache.get(from);
    if (converted !== undefined) return converted as Row;
    const row = convert(from);
    this.#cache.set(from, row);
    return row;
  }
}

/** Rows keyed by kind and ID. Null represents a removed row. */
export type OverviewEntries = ReadonlyMap<string, Iterable<readonly [id: string, row: unknown]>>;

/** Yields the JSON text of an `Overview` or an `OverviewChange`, in parts of at most one row. */
export function* overviewText(entries: OverviewEntries): Iterable<string> {
  yield "{";
  for (const [position, [kind, rows]] of [...entries].entries()) {
    yield `${position === 0 ? "" : ","}"${kind}":{`;
    let separator = "";
    for (const [id, row] of rows) {
      yield `${separator}${JSON.stringify(id)}:${JSON.stringify(row)}`;
      separator = ",";
    }
    yield "}";
  }
  yield "}";
}

/**
 * Returns the rows that differ between `before` and `after`. The result is empty if nothing
 * changed.
 */
export function* diffOverviews(before: OverviewMaps, after: OverviewMaps): Steps<OverviewEntries> {
  const change = new Map<string, [string, unknown][]>();
  for (const kind of overviewKinds) {
    const [old, current]: ReadonlyMap<string, unknown>[] = [before[kind], after[kind]];
    if (old === undefined || current === undefined || old === current) continue;
    const rows: [string, unknown][] = [];
    yield* eachInSteps(current, ([id, row]) => {
      const previous = old.get(id);
      if (previous !== row && !hasSameValue(previous, row)) rows.push([id, row]);
    });
    yield* eachInSteps(old.keys(), (id) => current.has(id) || rows.push([id, null]));
    if (rows.length > 0) change.set(kind, rows);
  }
  return change;
}

/**
 * The overview includes only service tasks that have not terminated. Task history is on the
 * service's page.
 */
function isVisibleTask(task: Task): boolean {
  return task.serviceId !== "" && !isTerminal(task.status.state);
}

function nodeRow(node: Node, manager: ManagerStatus | undefined): NodeRow {
  const { description } = node;
  return {
    id: node.id,
    name: description?.hostname ?? "",
    role: node.role,
    isLeader: manager?.leader ?? false,
    isReachable: manager?.reachability !== "unreachable",
    availability: node.spec.availability,
    state: node.state,
    stateMessage: node.stateMessage,
    conditions: currentConditions(node).map((condition) => ({
      kind: condition.kind,
      isSevere: condition.effect !== "warn",
      text: describeCondition(condition),
    })),
    address: node.address,
    meshAddress: node.mesh?.address ?? "",
    roundTripMs: description?.roundTrip?.medianMs ?? null,
    engineVersion: description?.engineVersion ?? "",
    featureLevel: description === null ? null : describedLevel(description),
    platform: description === null ? "" : `${description.os}/${description.architecture}`,
    nanoCpus: description?.resources.nanoCpus ?? 0,
    memoryBytes: description?.resources.memoryBytes ?? 0,
    labels: node.spec.labels,
  };
}

function loadRow([id, { cpuShare, memoryShare }]: readonly [string, NodeLoad]): LoadRow {
  // The page shows whole percentages, so round to avoid sending smaller changes.
  const roundToPercent = (share: number) => Math.round(share * 100) / 100;
  return { id, cpu: roundToPercent(cpuShare), memory: roundToPercent(memoryShare) };
}

function serviceRow(service: Service): ServiceRow {
  const { spec, canary, updateStatus } = service;
  const { mode } = spec;
  const traffic = currentTraffic(service);
  const range = readScalePolicy(spec);
  return {
    id: service.id,
    name: spec.name,
    stack: spec.labels["com.docker.stack.namespace"] ?? "",
    mode: mode.kind,
    replicas:
      mode.kind === "replicated"
        ? mode.replicas
        : mode.kind === "replicated-job"
          ? mode.totalCompletions
          : null,
    ...(range !== null && { scaleRange: [range.min, range.max] }),
    image: formatImage(spec),
    ports: (service.endpoint?.ports ?? []).map(
      (port) => `${port.published}:${port.target}/${port.protocol}`,
    ),
    meshPorts: (service.endpoint?.ports ?? [])
      .filter((port) => port.protocol === "tcp" && port.mode === "ingress")
      .map((port) => port.published),
    networkIds: spec.task.networks.map(({ target }) => target),
    secrets: spec.task.container.secrets.map(({ name }) => name),
    configs: spec.task.container.configs.map(({ name }) => name),
    volumes: spec.task.container.mounts.flatMap(({ kind, source }) =>
      kind === "volume" && source !== null ? [source] : [],
    ),
    rolloutOperations: listRolloutOperations(service),
    updatedAt: service.meta.updatedAt,
    canRollBack: service.previousSpec !== null,
    isUpdated: service.previousSpec !== null && !updateStatus?.state.startsWith("rollback"),
    canary:
      canary == null
        ? null
        : {
            stableImage: formatImage(canary.stableSpec),
            requests: traffic?.served ?? 0,
            comparison: traffic?.comparison ?? "",
          },
    specVersion: service.specVersion,
  };
}

function formatImage({ task }: ServiceSpec): string {
  return task.container.image.replace(/@sha256:.*$/, "");
}

/** Returns the operations that apply to the update's current state. The manager validates them again. */
function listRolloutOperations(service: Service): readonly RolloutOperation[] {
  const { spec, updateStatus, canary, isUpdatePaused } = service;
  if (isJob(spec)) return [];
  const state = updateStatus?.state;
  const isPaused = isUpdatePaused === true || state === "paused" || state === "rollback_paused";
  const resume = isPaused ? (["resume"] as const) : [];
  if (canary?.phase === "holding") return [...resume, "promote", "abort"];
  if (canary?.phase === "starting" || canary?.phase === "switched") return [...resume, "abort"];
  return !isPaused && (state === "updating" || state === "rollback_started") ? ["pause"] : resume;
}

function healthRow(id: string, health: ServiceHealth): HealthRow {
  return { ...health, id, severity: healthStates[health.state] };
}

function taskRow(task: Task): TaskRow {
  const { status, spec } = task;
  return {
    id: task.id,
    serviceId: task.serviceId,
    place: formatSlot(task),
    nodeId: task.nodeId,
    state: status.state,
    desired: task.desired,
    error: errorWithNotice(status.error, task) ?? "",
    since: status.at,
    specVersion: task.specVersion,
    nanoCpus: spec.reservations?.nanoCpus ?? 0,
    memoryBytes: spec.reservations?.memoryBytes ?? 0,
  };
}

function networkRow({ id, spec, subnet }: Network): NetworkRow {
  return { id, name: spec.name, subnet, isInternal: spec.internal, isIngress: spec.ingress };
}

function fileRow({ id, spec, meta }: Secret): FileRow {
  return { id, name: spec.name, updatedAt: meta.updatedAt };
}

function upgradeRows({ id, spec }: Secret): readonly UpgradeRow[] {
  const record = readUpgradeRecord(spec.labels);
  if (record === null) return [];
  const { version, runId, failure } = record;
  const node = record.node && { id: record.node.id, name: record.node.hostname };
  return [{ id, version, node, failure, isRunning: runId !== null && failure === null }];
}

function volumeRow({ volume, state, notice, services, stack }: ManagedVolumeView): VolumeRow {
  return {
    id: volume.id,
    name: volume.name,
    mode: readLabel(shoalLabels.volume, volume.labels),
    node: volume.nodeName,
    state,
    notice: notice ?? "",
    sizeBytes: volume.sizeBytes,
    sizeIntervalMs: volumeCheckIntervalMs,
    stack,
    services,
    lastBackupAt: findLastBackup(volume)?.snapshot.time ?? null,
    backupSecret: readLabel(shoalLabels.backup, volume.labels),
    backup:
      volume.backup && readLabel(shoalLabels.backup, volume.labels) !== null
        ? { hasFailed: volume.backup.failure !== null, overdueAt: volume.backup.overdueAt }
        : null,
  };
}

export function* writeRoutes(
  routes: readonly RouteStatus[],
  nowMs: number,
): Steps<OverviewMaps["routes"]> {
  return byId(yield* mapInSteps(routes, (route) => routeRow(route, nowMs)));
}

function routeRow(route: RouteStatus, nowMs: number): RouteRow {
  return {
    id: `${route.ServiceID}/${route.Route}`,
    name: route.Route,
    url: isWildcard(route.Host) ? null : route.URL,
    serviceId: route.ServiceID,
    stack: route.Stack,
    target: formatTarget(route),
    state: route.State,
    isStarting:
      route.State === "waiting" &&
      route.Problems.length > 0 &&
      !route.Problems.some(({ NeedsAction }) => NeedsAction),
    reason: formatReason(route),
    tasks: formatTasks(route),
    certificate: formatCertificate(route, nowMs),
    rate: formatRate(route.Traffic),
    errorRate: formatErrorRate(route.Traffic),
    latency: formatLatency(route.Traffic),
    ...(route.MeanMs && { meanMs: route.MeanMs }),
  };
}

function byId<Row extends { readonly id: string }>(rows: readonly Row[]): ReadonlyMap<string, Row> {
  return new Map(rows.map((row) => [row.id, row]));
}

/**
 * Compares rows by value. Node rows need this, because they depend on the current leader and are
 * rebuilt on every poll.
 */
function hasSameValue(a: unknown, b: unknown): boolean {
  return a !== undefined && JSON.stringify(a) === JSON.stringify(b);
}

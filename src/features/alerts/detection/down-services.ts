/** Finds the services that are down, and what keeps them from running. */

import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import { dataLocation } from "../../../manager/common/data-location.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { groupBySlot, type Slot } from "../../../manager/common/slots.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { formatRoute, isRouted, readRouting } from "../../../model/http-routes.ts";
import { labelText, readLabel, shoalLabels } from "../../../model/labels.ts";
import { isBlocked, waitsForBlockedNode } from "../../../model/node-conditions.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { ServiceHealth } from "../../../model/service-health.ts";
import { isAsleep } from "../../../model/sleep.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { isServingEntry, listSelectedNodes } from "../../http/control/entry-nodes.ts";
import { type ResolvedRoute, resolveRoutes } from "../../http/control/routes.ts";
import type { HttpHost } from "../../http/model/host.ts";
import { upgradeJobLabel } from "../../maintenance/model/upgrade.ts";
import { serviceVolumes } from "../../volumes/control/lookup.ts";
import { isDataAvailable } from "../../volumes/control/status.ts";
import { detailsLengthMax, listedServicesMax, serviceDetailsMax } from "../model/limits.ts";
import type { DownService } from "../model/status.ts";
import type { Obstacle, Outage } from "./trouble.ts";

/** Returns null if the service's tasks can serve a client, or are not meant to. */
export function* findOutage(
  service: Service,
  { state, running, wanted }: ServiceHealth,
  view: View,
): Steps<Outage | null> {
  const own: Obstacle = `service/${service.id}`;
  if (state === "unreachable") {
    return { service: describeUnreachable(service, view), obstacles: new Set([own]) };
  }
  const isSleeping = state === "sleeping";
  if (isJob(service.spec) || (!isSleeping && (running > 0 || wanted === 0))) return null;
  if (isSleeping && service.spec.task.container.mounts.length === 0) return null;
  const slots = yield* groupBySlot(view.table("tasks").by("service", service.id));
  const obstacles = new Set<Obstacle>(isSleeping ? [] : [own]);
  let unplaced: Task | undefined;
  for (const slot of slots.values()) {
    const nodeIds = isSleeping ? listDataNodes(slot, service, view) : listAwaitedNodes(slot, view);
    for (const id of nodeIds) obstacles.add(`node/${id}`);
    if (nodeIds.length === 0) unplaced ??= slot.live.find(waitsForBlockedNode);
    for (const volume of slot.newest === null ? [] : taskVolumes(slot.newest, view)) {
      if (!isDataAvailable(volume, view)) obstacles.add(`volume/${volume.id}`);
    }
    yield;
  }
  for (const node of unplaced === undefined ? [] : [...view.table("nodes").all()]) {
    const isCandidate = node.spec.availability === "active" && isBlocked(node);
    if (isCandidate && meetsConstraints(service.spec.task.placement, node)) {
      obstacles.add(`node/${node.id}`);
    }
    yield;
  }
  return obstacles.size === 0
    ? null
    : { service: describeService(service, isSleeping, view), obstacles };
}

/** Returns the services whose sites are down for want of a certificate. */
export function listHostOutages({ id, name }: HttpHost, view: View): readonly Outage[] {
  const obstacles = new Set<Obstacle>([`host/${id}`]);
  const services = new Set(listServed(name, view).flatMap(({ service }) => service ?? []));
  return [...services]
    .filter((service) => !isExempt(service, view))
    .map((service) => ({
      service: describeUnreachable(service, view, [name]),
      obstacles,
    }));
}

/** Returns every service with a site if the last entry node has stopped serving. */
export function* listEntryOutages(view: View): Steps<readonly Outage[]> {
  if (view.table("httpHosts").size === 0) return [];
  const entries = listSelectedNodes(view).filter((node) => node.description?.httpProxy);
  if (entries.length === 0 || entries.some((node) => isServingEntry(view, node))) return [];
  const obstacles = new Set(
    entries.map(({ id, state }): Obstacle => (state === "ready" ? `proxy/${id}` : `node/${id}`)),
  );
  const outages: Outage[] = [];
  for (const service of [...view.table("services").all()]) {
    const down =
      isRouted(service.spec.labels) && !isExempt(service, view)
        ? describeUnreachable(service, view)
        : null;
    if (down?.Sites.length) outages.push({ service: down, obstacles });
    yield;
  }
  return outages;
}

/**
 * Returns what a swarm that stores nothing has lost by its last state: the sleeping services, and
 * those that ran only on the silent nodes.
 */
export function* listDownWithoutLeader(
  view: View,
  silentIds: ReadonlySet<string>,
): Steps<readonly DownService[]> {
  const down: DownService[] = [];
  const isLost = ({ nodeId }: Task) =>
    silentIds.has(nodeId ?? "") || view.table("nodes").get(nodeId ?? "")?.state === "down";
  for (const service of [...view.table("services").all()]) {
    let [hasLostTask, hasOtherTask] = [false, false];
    yield* eachInSteps(view.table("tasks").by("service", service.id), (task) => {
      // The state of a task says little, because a restarted manager lacks the latest changes.
      if (isTerminal(task.desired) || task.nodeId === null) return;
      if (isLost(task)) hasLostTask = true;
      else hasOtherTask = true;
    });
    const isDown = isAsleep(service) || (hasLostTask && !hasOtherTask && !isJob(service.spec));
    if (isDown && !isExempt(service, view))
      down.push(describeService(service, isAsleep(service), view));
    yield;
  }
  return limitDown(down);
}

/** An upgrade reports the failures of its own jobs. */
export function isExempt({ spec: { labels } }: Service, view: View): boolean {
  if (stackExpires(view, getStack(labels))) return true;
  return readLabel(shoalLabels.alert, labels) === false || Object.hasOwn(labels, upgradeJobLabel);
}

/** Returns the nodes that a sleeping slot needs, and that cannot start its task. */
function listDataNodes({ number, newest }: Slot, service: Service, view: View): readonly string[] {
  if (newest?.stopReason !== "sleep") return [];
  const mayStartEmpty = labelText(shoalLabels.dataWait, service.spec.labels) !== undefined;
  const places = [
    ...taskVolumes(newest, view),
    mayStartEmpty ? null : dataLocation(service, number, view),
  ];
  const nodeIds = places.map((place) => place?.nodeId);
  return selectUnable(nodeIds, true, view);
}

function listAwaitedNodes(slot: Slot, view: View): readonly string[] {
  const waiting = slot.live.find(waitsForBlockedNode);
  const nodeIds = [
    ...slot.live.flatMap((task) => taskVolumes(task, view)).map(({ nodeId }) => nodeId),
    waiting?.nodeId ?? waiting?.data?.nodeId ?? findLastNodeId(slot),
  ];
  return selectUnable(nodeIds, waiting !== undefined, view);
}

/** Returns null if the slot's last task failed while its node was up, which is its own trouble. */
export function findLastNodeId({ tasks, suspended }: Slot): string | null {
  const last = suspended.at(-1) ?? tasks.findLast(({ nodeId }) => nodeId != null);
  if (last === undefined || (isTerminal(last.status.state) && last.status.error)) return null;
  return last.nodeId;
}

function selectUnable(
  nodeIds: readonly (string | null | undefined)[],
  includesBlocked: boolean,
  view: View,
): readonly string[] {
  return nodeIds
    .flatMap((id) => view.table("nodes").get(id ?? "") ?? [])
    .filter((node) => node.state !== "ready" || (includesBlocked && isBlocked(node)))
    .map(({ id }) => id);
}

/** A host name that another stack owns is not a site of a service that also names it. */
function listServed(host: string, view: View): readonly ResolvedRoute[] {
  return resolveRoutes(view, host).filter(
    ({ conflict, target }) => conflict === null && target.kind === "service",
  );
}

function listSites(
  { id, spec }: Service,
  view: View,
  hosts: readonly string[] = readRouting(spec.labels).hosts,
): readonly string[] {
  return hosts
    .slice(0, serviceDetailsMax)
    .flatMap((host) => listServed(host, view))
    .filter(({ service }) => service?.id === id)
    .slice(0, serviceDetailsMax)
    .map(formatRoute);
}

function describeService(service: Service, IsAsleep: boolean, view: View): DownService {
  const volumes = serviceVolumes(service, view).map(({ name }) => name);
  return {
    Service: service.spec.name,
    Stack: getStack(service.spec.labels) ?? "",
    Volumes: volumes.sort().slice(0, serviceDetailsMax),
    Sites: listSites(service, view),
    IsAsleep,
    IsUnreachable: false,
  };
}

function describeUnreachable(service: Service, view: View, hosts?: readonly string[]): DownService {
  return {
    Service: service.spec.name,
    Stack: getStack(service.spec.labels) ?? "",
    Volumes: [],
    Sites: listSites(service, view, hosts),
    IsAsleep: false,
    IsUnreachable: true,
  };
}

/** Returns the list for one alert. A short message shows its start, so sites come first. */
export function limitDown(services: readonly DownService[]): readonly DownService[] {
  const weigh = ({ IsAsleep, Sites, Volumes }: DownService) =>
    (IsAsleep ? 3 : 0) + (Sites.length > 0 ? 0 : Volumes.length > 0 ? 1 : 2);
  // A service without a task may lack a proxy too, and is listed once.
  const byName = new Map<string, DownService>();
  for (const service of services) {
    if (byName.get(service.Service)?.IsUnreachable !== false) byName.set(service.Service, service);
  }
  let room = detailsLengthMax;
  return [...byName.values()]
    .sort((a, b) => weigh(a) - weigh(b) || (a.Service < b.Service ? -1 : 1))
    .slice(0, listedServicesMax)
    .map((service) => {
      room -= [...service.Volumes, ...service.Sites].join("").length;
      return room >= 0 ? service : { ...service, Volumes: [], Sites: [] };
    });
}

/** Finds the services that are down, and what keeps them from running. */
import type { Steps } from "../../../lib/steps.ts";
import { meetsConstraints } from "../../../manager/common/constraints.ts";
import { dataLocation } from "../../../manager/common/data-location.ts";
import { groupBySlot, type Slot } from "../../../manager/common/slots.ts";
import { taskVolumes } from "../../../manager/common/task-volumes.ts";
import { formatRoute, readRouting } from "../../../model/http-routes.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import { isBlocked, waitsForBlockedNode } from "../../../model/node-conditions.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { ServiceHealth } from "../../../model/service-health.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { resolveRoutes } from "../../http/control/routes.ts";
import { serviceVolumes } from "../../volumes/control/lookup.ts";
import { detailsLengthMax, listedServicesMax, serviceDetailsMax } from "../model/limits.ts";
import type { DownService } from "../model/status.ts";
import type { Outage } from "./trouble.ts";

/** Returns null if the service can serve a client, or is not meant to. */
export function* findOutage(
  service: Service,
  { state, running, wanted }: ServiceHealth,
  view: View,
): Steps<Outage | null> {
  const isAsleep = state === "sleeping";
  if (isJob(service.spec) || (!isAsleep && (running > 0 || wanted === 0))) return null;
  if (isAsleep && service.spec.task.container.mounts.length === 0) return null;
  const slots = yield* groupBySlot(view.table("tasks").by("service", service.id));
  const nodeIds = new Set<string>();
  let unplaced: Task | undefined;
  for (const slot of slots.values()) {
    const found = isAsleep ? listDataNodes(slot, service, view) : listAwaitedNodes(slot, view);
    for (const id of found) nodeIds.add(id);
    if (found.length === 0) unplaced ??= slot.live.find(waitsForBlockedNode);
    yield;
  }
  for (const node of unplaced === undefined ? [] : [...view.table("nodes").all()]) {
    const isCandidate = node.spec.availability === "active" && isBlocked(node);
    if (isCandidate && meetsConstraints(service.spec.task.placement, node)) nodeIds.add(node.id);
    yield;
  }
  if (isAsleep && nodeIds.size === 0) return null;
  return { service: describeService(service, isAsleep, view), nodeIds };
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

function describeService(service: Service, IsAsleep: boolean, view: View): DownService {
  // A host name that another stack owns is not a site of this service.
  const sites = readRouting(service.spec.labels)
    .hosts.slice(0, serviceDetailsMax)
    .flatMap((host) => resolveRoutes(view, host))
    .filter((route) => route.service?.id === service.id && route.conflict === null)
    .filter(({ target }) => target.kind === "service");
  const volumes = serviceVolumes(service, view).map(({ name }) => name);
  return {
    Service: service.spec.name,
    Volumes: volumes.sort().slice(0, serviceDetailsMax),
    Sites: sites.slice(0, serviceDetailsMax).map(formatRoute),
    IsAsleep,
  };
}

/** Returns the list for one alert. A short message shows its start, so sites come first. */
export function listDown(outages: readonly Outage[]): readonly DownService[] {
  const weigh = ({ IsAsleep, Sites, Volumes }: DownService) =>
    (IsAsleep ? 3 : 0) + (Sites.length > 0 ? 0 : Volumes.length > 0 ? 1 : 2);
  let room = detailsLengthMax;
  return outages
    .map(({ service }) => service)
    .sort((a, b) => weigh(a) - weigh(b) || (a.Service < b.Service ? -1 : 1))
    .slice(0, listedServicesMax)
    .map((service) => {
      room -= [...service.Volumes, ...service.Sites].join("").length;
      return room >= 0 ? service : { ...service, Volumes: [], Sites: [] };
    });
}

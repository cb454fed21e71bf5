/** Describes routes and entry nodes, with the reasons why they do not serve. */

import { getText } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import type { Steps } from "../../../lib/steps.ts";
import { isReadyTask } from "../../../manager/common/ready-tasks.ts";
import { formatRoute, isPlainHttp } from "../../../model/http-routes.ts";
import type { Node } from "../../../model/node.ts";
import { listClaimedHosts } from "../../../model/served-spec.ts";
import type { Service } from "../../../model/service.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { ownsStack, type UserSpec } from "../../access/model/user.ts";
import type { EntryNodeStatus, RouteStatus, TrafficStatus } from "../model/status.ts";
import {
  addCounts,
  countErrors,
  countRequests,
  countResponses,
  latencyQuantileMs,
  noTraffic,
  type RecentTraffic,
  type RollbackTraffic,
  type TrafficCounts,
  trafficKey,
} from "../model/traffic.ts";
import { findAddressProblem, findAddressStatus } from "./address-holder.ts";
import {
  describeCertificate,
  findCertificateProblem,
  findVisibleHost,
} from "./certificate-status.ts";
import { findObstacle, isServingEntry, listSelectedNodes } from "./entry-nodes.ts";
import { describeFailingRoute } from "./failing-routes.ts";
import { decideClaim, getOwner } from "./hosts.ts";
import { getHttpSettings, isProxyNeeded } from "./lookup.ts";
import type { Problem } from "./problem.ts";
import { type ResolvedRoute, resolveRoutes } from "./routes.ts";
import { describeTarget, findServiceProblem } from "./target-status.ts";

export interface StatusOptions {
  readonly now: InstantMs;
  readonly traffic: RecentTraffic | null;
  /** The user whose stacks limit the list, or null for an admin. */
  readonly user: UserSpec | null;
}

const disconnectedProblem =
  "its daemon is stopped or locked, so its proxy keeps the earlier routes and tasks, or does not run";

export function describeEntryNodes(view: View): readonly EntryNodeStatus[] {
  const isNeeded = isProxyNeeded(view);
  return listSelectedNodes(view)
    .map((node) => ({
      ID: node.id,
      Hostname: node.description?.hostname ?? "",
      Addr: node.address,
      ...judgeNode(view, node, isNeeded),
      HoldsAddress: node.state !== "down" && findAddressStatus(view, node)?.isHeld === true,
    }))
    .sort((a, b) => (a.Hostname < b.Hostname ? -1 : 1));
}

function judgeNode(
  view: View,
  node: Node,
  isNeeded: boolean,
): Pick<EntryNodeStatus, "State" | "Problem"> {
  if (node.state === "down") return { State: "down", Problem: "the node is down" };
  const obstacle = findObstacle(view, node);
  if (obstacle !== null) return { State: "unsupported", Problem: obstacle };
  if (!isNeeded) return { State: "idle", Problem: "" };
  if (node.state === "disconnected") return { State: "disconnected", Problem: disconnectedProblem };
  const problem = node.description?.httpProxy?.problem ?? "";
  if (isServingEntry(view, node)) {
    const problems = [problem, findAddressProblem(view, node)];
    return { State: "serving", Problem: problems.filter(Boolean).join("; ") };
  }
  return { State: problem === "" ? "starting" : "failed", Problem: problem };
}

/** Returns the routes in alphabetical order. `view` has all rows. */
export function* describeRoutes(view: View, options: StatusOptions): Steps<readonly RouteStatus[]> {
  const { now, traffic, user } = options;
  const settings = getHttpSettings(view);
  const isOwn = (service: Service | null) =>
    user === null || (service !== null && ownsStack(user, getOwner(service)));
  const names = new Set(Object.values(settings.builtInHosts).filter((name) => name !== null));
  const tasks = new Map<string, RouteStatus["Tasks"]>();
  for (const service of [...view.table("services").by("routed", "yes")].filter(isOwn)) {
    for (const name of listClaimedHosts(service)) names.add(name);
    tasks.set(service.id, countTasks(view, service));
    yield;
  }
  const counts = new Map<string, TrafficCounts>();
  const means = new Map<string, number>();
  const rollbacks = new Map<string, RollbackTraffic>();
  for (const entry of traffic?.routes ?? []) {
    const responses = countResponses(entry.counts);
    if (responses > 0) means.set(trafficKey(entry), Math.round(entry.counts.totalMs / responses));
    const key = `${entry.serviceId}/${entry.route}`;
    counts.set(key, addCounts(counts.get(key) ?? noTraffic, entry.counts));
    if (entry.sinceRollback !== undefined) rollbacks.set(key, entry.sinceRollback);
    yield;
  }
  const proxyProblem = findProxyProblem(view, user === null);
  const routes: RouteStatus[] = [];
  for (const name of names) {
    const source = decideClaim(view, name)?.source.kind ?? "";
    for (const route of resolveRoutes(view, name).filter(({ service }) => isOwn(service))) {
      const { target, service, conflict } = route;
      const serviceId = target.kind === "service" ? target.serviceId : "";
      // The certificate and the traffic of a contested name belong to the route that is served.
      const isPlain = service !== null && isPlainHttp(service.spec.labels);
      const tls = conflict !== null ? "" : isPlain ? "off" : source;
      const host = tls === "" || tls === "off" ? undefined : findVisibleHost(view, name, user);
      const Tasks = tasks.get(serviceId) ?? null;
      const served = conflict === null ? counts.get(`${serviceId}/${formatRoute(route)}`) : null;
      const [Canary, Stable] = [true, false].map((isCanary) =>
        means.get(trafficKey({ route: formatRoute(route), serviceId, isCanary })),
      );
      const SinceRollback = served && rollbacks.get(`${serviceId}/${formatRoute(route)}`);
      const problems = [
        conflict === null ? proxyProblem : describeConflict(conflict),
        service !== null && Tasks !== null ? findServiceProblem(view, service, Tasks.Ready) : null,
        Tasks?.Ready ? findConnectionProblem(route, served ?? noTraffic) : null,
        conflict === null ? findErrorProblem(view, route) : null,
        tls === "" || tls === "off" ? null : findCertificateProblem(host, now),
      ].filter((problem) => problem !== null);
      routes.push({
        ...describeTarget(route, settings, tls !== "off"),
        Tasks,
        TLS: tls,
        ...describeCertificate(host),
        Traffic: traffic && summarizeTraffic(served ?? noTraffic, traffic.windowMs),
        ...(SinceRollback && { SinceRollback }),
        ...(Canary !== undefined && Stable !== undefined && { MeanMs: { Canary, Stable } }),
        ...judgeRoute(problems),
      });
    }
    yield;
  }
  return routes.sort((a, b) => (a.Route === b.Route ? 0 : a.Route < b.Route ? -1 : 1));
}

function judgeRoute(problems: readonly Problem[]): Pick<RouteStatus, "State" | "Problems"> {
  const fatal = problems.filter(({ isFatal }) => isFatal);
  const sorted = [...fatal, ...problems.filter(({ isFatal }) => !isFatal)];
  return {
    State: fatal.length > 0 ? "waiting" : problems.length > 0 ? "degraded" : "serving",
    Problems: sorted.map(({ Summary, Message, isTransient }) => ({
      Summary,
      Message,
      NeedsAction: isTransient !== true,
    })),
  };
}

function countTasks(view: View, { id }: Service): NonNullable<RouteStatus["Tasks"]> {
  const tasks = [...view.table("tasks").by("service", id)].filter((t) => !isTerminal(t.desired));
  const ready = tasks.filter((task) => isReadyTask(task, view));
  return { Ready: ready.length, Desired: tasks.length };
}

/** The problems of nodes can name their files and programs, so only admins see them. */
function findProxyProblem(view: View, isAdmin: boolean): Problem | null {
  if (getHttpSettings(view).mode === "off") {
    const Message = "the HTTP proxy is off; an admin can run `shoal swarm update --http auto`";
    return { isFatal: true, Summary: "proxy off", Message };
  }
  const nodes = describeEntryNodes(view);
  const isFatal = !nodes.some(({ State }) => State === "serving" || State === "disconnected");
  // A node that is down or too old gets no requests, unless a DNS record still points to it.
  const sick = nodes.filter(({ Problem }) => Problem !== "");
  const [first] = sick;
  if (!isFatal && first === undefined) return null;
  const Summary = isFatal ? "no entry node" : "entry node problem";
  if (first === undefined) {
    const Message =
      nodes.length === 0
        ? "no node meets the constraints for entry nodes; an admin can see them with `shoal http nodes`"
        : "the proxies of the entry nodes are starting";
    return { isFatal, isTransient: nodes.length > 0, Summary, Message };
  }
  const subject = isFatal
    ? "no entry node is serving"
    : `${sick.length} of ${nodes.length} entry nodes ${sick.length === 1 ? "has" : "have"} a problem`;
  const Message = isAdmin
    ? `${subject} (${first.Hostname}: ${first.Problem}); see \`shoal http nodes\``
    : `${subject}; an admin can see why with \`shoal http nodes\``;
  return { isFatal, Summary, Message };
}

function describeConflict(conflict: string): Problem {
  const Message = `${conflict}; remove one of the two routes`;
  return { isFatal: true, Summary: "conflict", Message };
}

/** A task can stop listening, or become unreachable, while it is running and ready. */
function findConnectionProblem(
  { target, service }: ResolvedRoute,
  counts: TrafficCounts,
): Problem | null {
  const { unreached = 0 } = counts;
  const total = countResponses(counts);
  if (target.kind !== "service" || unreached === 0 || unreached < total / 10) return null;
  const Message = `in the last minute, ${unreached} of ${total} requests found no task of service ${service?.spec.name} that accepts connections on port ${target.port}; check that its tasks still listen there, and test the network with \`shoal network doctor\``;
  return { isFatal: false, isTransient: true, Summary: "tasks unreachable", Message };
}

/** It is transient, because it outlasts the deployment that corrects it. */
function findErrorProblem(view: View, route: ResolvedRoute): Problem | null {
  const { service } = route;
  const failing = service?.failingRoutes?.find((one) => one.route === formatRoute(route));
  if (service === null || failing === undefined) return null;
  const { cause, remedy } = describeFailingRoute(view, service, failing);
  const Message = `${cause}; run ${getText(remedy)}`;
  return { isFatal: false, isTransient: true, Summary: "server errors", Message };
}

function summarizeTraffic(counts: TrafficCounts, windowMs: number): TrafficStatus {
  const [requests, responses] = [countRequests(counts), countResponses(counts)];
  const p95 = latencyQuantileMs(counts, 0.95);
  return {
    Requests: requests,
    RequestsPerSecond: (1000 * requests) / Math.max(windowMs, 1000),
    ErrorRate: responses === 0 ? 0 : countErrors(counts) / responses,
    P95Ms: p95 === Number.POSITIVE_INFINITY ? -1 : p95,
  };
}

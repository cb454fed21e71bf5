/** An atomic deployment fails sooner than another one, because it can return to a version that works. */

import { after, nsPerMs } from "../../../../lib/clock.ts";
import { isLive } from "../../../../manager/common/slots.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import { getPhase } from "../../model/deployment.ts";
import { isOverdue } from "../deployment/judge.ts";
import { type JudgedMember, toJudgeContext } from "../deployment/members.ts";
import { hasFailedInitialization } from "../kept-state/first-start.ts";
import type { AtomicContext } from "./context.ts";
import { findRoutePredecessor, isTakeoverHeld, readTakeover } from "./takeovers.ts";

/** @limit Stacks and revisions: Time that a new service may crash after another new one has started, in milliseconds. */
const firstStartMsMax = 60_000;

/** Returns the member with the verdict that counts in an atomic deployment, where any trouble is final. */
export function judgeStrictly(context: AtomicContext, judged: JudgedMember): JudgedMember {
  const { service, verdict } = judged;
  if (service === undefined || service.release != null) return judged;
  if (["failed", "paused", "rolled back"].includes(verdict.state) && service.updateStatus) {
    return judged;
  }
  const errors = findFailingRoute(context, service);
  if (errors !== null) {
    return { ...judged, verdict: { state: "failed", clause: errors, code: "http-errors" } };
  }
  const clause = findFailedDatabase(context, service);
  if (clause !== null) return { ...judged, verdict: { state: "failed", clause } };
  if (verdict.state === "deployed" && awaitsResponses(context, service)) {
    return { ...judged, verdict: { state: "watched" } };
  }
  const isTolerated = verdict.state === "crashing" && waitsForNeighbor(context, service);
  return isTolerated ? { ...judged, verdict: { state: "starting" } } : judged;
}

/** Covers the errors that no update judges, such as those of a new service. */
function findFailingRoute({ view, deployment }: AtomicContext, service: Service): string | null {
  const { name, startedAt } = getPhase(deployment);
  if (name !== "update" || service.spec.update?.failureAction === "continue") return null;
  // Canaries are compared with the other tasks.
  if (service.canary != null) return null;
  const takeover = findRoutePredecessor(view, service) && readTakeover(service);
  if (takeover?.failure) return takeover.failure;
  const failing = service.failingRoutes?.find(
    ({ since, downServiceId }) => since >= startedAt && downServiceId === null,
  );
  if (failing === undefined) return null;
  return `${failing.errors} of ${failing.requests} requests to ${failing.route} got a 5xx status`;
}

/** A service that takes requests over is watched as long as an update of its predecessor would be. */
function awaitsResponses({ view, now, deployment }: AtomicContext, service: Service): boolean {
  if (findRoutePredecessor(view, service) === undefined) return false;
  if (isTakeoverHeld(service, now)) return true;
  const monitorMs = (service.spec.update?.monitorNs ?? 0) / nsPerMs;
  const context = toJudgeContext(view, deployment, now);
  // Tasks that keep being replaced must not prolong the wait for ever.
  if (isOverdue(context, after(context.startedAt, monitorMs))) return false;
  return [...view.table("tasks").by("service", service.id)].some(
    (task) => isLive(task) && task.runningAt != null && Math.abs(now - task.runningAt) < monitorMs,
  );
}

function findFailedDatabase({ view, deployment }: AtomicContext, service: Service): string | null {
  if (isJob(service.spec) || service.spec.task.container.mounts.length === 0) return null;
  const hasFailed = [...view.table("tasks").by("service", service.id)].some(
    (task) =>
      (task.meta.createdVersion ?? 0) > deployment.startIndex &&
      hasFailedInitialization(view, task),
  );
  return hasFailed ? "the first start of its database has failed" : null;
}

/** Many applications exit until their new database accepts connections, and rely on being restarted. */
function waitsForNeighbor(context: AtomicContext, service: Service): boolean {
  const { view, now, services, deployment } = context;
  const listTasks = ({ id }: Service) => [...view.table("tasks").by("service", id)];
  const isNew = ({ spec, updateStatus }: Service) => updateStatus === null && !isJob(spec);
  if (!isNew(service) || !listTasks(service).some(isLive)) return false;
  return services.some((other) => {
    const tasks = other !== service && isNew(other) ? listTasks(other) : [];
    if (tasks.some(({ status }) => isTerminal(status.state))) return false;
    if (isOverdue(toJudgeContext(view, deployment, now), other.meta.createdAt)) return false;
    return tasks.some(
      ({ desired, runningAt }) =>
        desired === "running" && (runningAt == null || after(runningAt, firstStartMsMax) > now),
    );
  });
}

/** The operations with which a user controls an update in progress. Each returns the actions to commit. */

import { command, type Message, say } from "../../lib/advice.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import { readCanaryPolicy, userAbortReason, usesCanaryLabels } from "../../model/canary.ts";
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import { shoalLabels } from "../../model/labels.ts";
import type { JobStatus, RolloutOperation, Service, ServiceSpec } from "../../model/service.ts";
import { withMessage } from "../../model/update-reason.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { requireLevel } from "../common/feature-levels.ts";
import { lookUp } from "../common/lookup.ts";
import { findRunningMigration, isAwaitedJob } from "../common/migrations.ts";
import { isLive } from "../common/slots.ts";
import { findOpenErrors } from "../common/update-errors.ts";
import { findRunningStep } from "../common/update-hold.ts";
import { describePromotion, enterPhase, promote } from "../orchestrator/canary-hold.ts";
import { runEndedAt } from "../orchestrator/jobs.ts";
import { hasOutdatedTasks } from "./rollback-target.ts";

/** `acceptsUpdates` is false while the swarm's state is restricted. */
export function controlRollout(
  view: View,
  reference: string,
  operation: RolloutOperation,
  now: InstantMs,
  acceptsUpdates = true,
): { readonly group: ActionGroup } {
  const service = lookUp(view, "services", reference);
  requireLevel(view, featureLevels.delivery, `shoal service ${operation}`);
  const decide = { pause, resume, promote: promoteCanaries, abort }[operation];
  const refuse = (reason: Message) =>
    failure(
      "failed-precondition",
      say`cannot ${operation} the update of service ${service.spec.name}: ${reason}`,
    );
  const changes = decide({ service, view, now, acceptsUpdates, refuse });
  return { group: [updateRow("services", service, changes)] };
}

/** Refuses canaries while a node would treat them as ordinary tasks. */
export function checkCanarySupport(view: View, { labels }: ServiceSpec): void {
  if (!usesCanaryLabels(labels)) return;
  for (const node of view.table("nodes").all()) {
    if (node.state === "down" || !isBelowLevel(node, shoalLabels.canary.level)) continue;
    throw failure(
      "failed-precondition",
      `node ${node.description?.hostname} runs an earlier release that does not support canaries; upgrade it first`,
    );
  }
}

interface Request {
  readonly service: Service;
  readonly view: View;
  readonly now: InstantMs;
  readonly acceptsUpdates: boolean;
  readonly refuse: (reason: Message) => ShoalError;
}

function pause({ service, view, refuse }: Request): Partial<Service> {
  const { updateStatus } = service;
  const isActive = updateStatus?.state === "updating" || updateStatus?.state === "rollback_started";
  // The leader may not have begun an update that was just requested.
  const isAboutToBegin = () => updateStatus === null && hasOutdatedTasks(view, service);
  if (service.job !== undefined || !(isActive || isAboutToBegin())) {
    throw refuse("no update is in progress");
  }
  return { isUpdatePaused: true };
}

/** Also continues an update that a failure has paused. Earlier task failures then no longer count. */
function resume({ service, view, now, refuse }: Request): Partial<Service> {
  const status = service.updateStatus;
  if (status?.state !== "paused" && status?.state !== "rollback_paused") {
    if (service.isUpdatePaused !== true) throw refuse("it is not paused");
    return { isUpdatePaused: false };
  }
  if (service.release?.phase === "failed") {
    throw refuse("its version has not passed its release; correct the cause and deploy it again");
  }
  if (findOpenErrors(service) !== undefined) {
    const { name } = service.spec;
    throw refuse(
      say`it is paused due to HTTP errors, and the responses do not show yet that this version works; correct the cause, send requests to the site and try again, or run ${command("service rollback", name)}`,
    );
  }
  const state = status.state === "paused" ? "updating" : "rollback_started";
  const restart = { startedAt: now, startedVersion: view.index, message: "update resumed" };
  return { isUpdatePaused: false, updateStatus: { ...status, ...restart, state } };
}

function promoteCanaries({ service, now, refuse }: Request): Partial<Service> {
  const { canary = null, updateStatus, spec } = service;
  const policy = readCanaryPolicy(spec);
  if (service.release != null || updateStatus?.reason?.kind === "waiting") {
    throw refuse("the canaries of its current version have not started yet");
  }
  if (canary?.phase === "starting" || (canary?.phase === "holding" && updateStatus === null)) {
    throw refuse("its canaries are not all running yet");
  }
  if (canary?.phase !== "holding" || policy === null || updateStatus === null) {
    throw refuse("it has no canaries that are held");
  }
  return {
    canary: promote(canary, policy, now),
    isUpdatePaused: false,
    updateStatus: withMessage(updateStatus, describePromotion(service, policy)),
  };
}

/** Stops the release steps or the run of an awaited job, or else removes the canaries. */
function abort(request: Request): Partial<Service> {
  const { service, view, now, refuse } = request;
  const { canary = null, updateStatus, release } = service;
  if (service.job !== undefined) return abortJob(request, service.job);
  const hasSteps = release?.nextStep != null && release.phase !== "failed";
  if (hasSteps || findRunningStep(view, service.id) !== undefined) {
    return { stepsAbortedVersion: view.index };
  }
  const hasOldTasks = () =>
    [...view.table("tasks").by("service", service.id)].some(
      (task) => isLive(task) && task.isCanary !== true,
    );
  const canAbort =
    canary?.phase === "starting" ||
    canary?.phase === "holding" ||
    (canary?.phase === "switched" && hasOldTasks());
  if (canary === null || !canAbort) {
    throw refuse(say`it has no canaries that are held${adviseRollback(request)}`);
  }
  const status = { startedAt: now, startedVersion: view.index, completedAt: null, ...updateStatus };
  return {
    canary: { ...enterPhase(canary, "aborting", now, userAbortReason), isAbortedByUser: true },
    updateStatus: { ...status, state: "updating", message: "aborting the canaries" },
  };
}

/** Also ends a run that waits for the task, as the abort of a step ends the update that waits for it. */
function abortJob({ service, view, now, refuse }: Request, job: JobStatus): Partial<Service> {
  if (findRunningMigration(view, service) === undefined) {
    if (!isAwaitedJob(view, service)) throw refuse("it is a job, but not an awaited one");
    const hasEnded = service.release?.phase === "failed" || runEndedAt(service, view) !== null;
    if (hasEnded) throw refuse("its run has ended");
  }
  const failure = { at: now, cause: "aborted" } as const;
  return { stepsAbortedVersion: view.index, job: { ...job, failure } };
}

/** Advises a rollback only if it would be accepted, and would not undo another rollback. */
function adviseRollback({ service, acceptsUpdates }: Request): Message {
  const { spec, previousSpec, updateStatus, canary } = service;
  const isRolledBack = updateStatus?.state.startsWith("rollback") || canary?.phase === "aborting";
  if (previousSpec === null || isRolledBack) return "";
  return acceptsUpdates
    ? say`; run ${command("service rollback", spec.name)}`
    : say`, and no spec can change while the swarm's state is restricted; ${command("info")} names the disk that needs free space`;
}

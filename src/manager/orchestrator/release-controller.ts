/** Runs the release steps of a new version, and takes the version back if what it waits for fails. */
import { isJob, type Service } from "../../model/service.ts";
import { updateRow } from "../../store/actions.ts";
import type { View } from "../../store/types.ts";
import { type Controller, noChange } from "../common/controller.ts";
import {
  dependentServiceIds,
  hasCompleted,
  hasDependencies,
  hasFailedSteps,
  hasVersionStarted,
  listAwaitedJobs,
  listDependencies,
} from "../common/dependencies.ts";
import { isSameTaskSpec } from "../common/dirty.ts";
import { recordAwaitedJobs, recordEarlierSteps } from "../common/passed-steps.ts";
import { DecisionBuilder, setDesiredState } from "../common/rows.ts";
import { isHeld } from "../common/update-hold.ts";
import { listOneOffTasks } from "../one-off/one-off-task.ts";
import { rollBackAutomatically, type UpdateFailure } from "./automatic-rollback.ts";
import { runEndedAt } from "./jobs.ts";
import { advanceSteps, type StepContext } from "./release-steps.ts";

const userAbort: UpdateFailure = {
  cause: "due to a user's abort of its release steps",
  error: "a user has aborted its release steps",
  isCausedByUser: true,
};

/** The controller's keys are service IDs. */
export const releaseController: Controller = {
  name: "release",
  *keysForChange(change, view) {
    yield* dependentServiceIds(change, view);
    if (change.table === "services") {
      const { before, after } = change;
      const isAborted = before?.stepsAbortedVersion !== after?.stepsAbortedVersion;
      if (after && (after.release || before?.release || isAborted)) yield after.id;
    } else if (change.table === "tasks") {
      const id = (change.after ?? change.before)?.serviceId ?? "";
      if (view.table("services").get(id)?.release != null) yield id;
    } else if (change.table === "nodes" || change.table === "volumes") {
      for (const { serviceId } of view.table("tasks").by("one-off", "all")) {
        if (view.table("services").get(serviceId)?.release != null) yield serviceId;
      }
    }
  },
  keysAtStart: (view) =>
    [...view.table("services").all()]
      .filter((service) => service.release !== undefined || hasDependencies(service))
      .map(({ id }) => id),
  reconcile(key, view, now, random) {
    const service = view.table("services").get(key);
    if (service === undefined) return noChange;
    const context = { service, view, now, random, builder: new DecisionBuilder() };
    const { release, stepsAbortedVersion: abortedVersion = 0 } = service;
    for (const task of listOneOffTasks(view, key, "step")) {
      if (task.desired === "ready" && task.id !== release?.task?.id) {
        context.builder.add([setDesiredState(task, "remove", now)]);
      } else if (task.desired === "running" && task.specVersion <= abortedVersion) {
        context.builder.add([setDesiredState(task, "shutdown", now, { stopReason: "aborted" })]);
      }
    }
    const isAborted =
      release && release.phase !== "failed" && release.requestedVersion < abortedVersion;
    const cause = isAborted ? userAbort : findDependencyFailure(context);
    if (cause !== null) takeBack(context, cause);
    else if (release?.phase === "steps") {
      const failure = advanceSteps(context, release);
      if (failure !== null) takeBack(context, failure);
    } else {
      const record = recordEarlierSteps(service, view);
      if (record !== null) context.builder.add([record]);
    }
    for (const record of recordAwaitedJobs(service, view, now)) context.builder.add([record]);
    return context.builder.decision();
  },
};

/** Restores the previous spec. Without one, the version stays held until the next deployment. */
function takeBack(context: StepContext, failure: UpdateFailure): void {
  const { service, builder } = context;
  const rollback = rollBackAutomatically(context, failure, { wasHeld: true });
  if (typeof rollback !== "string") builder.add([rollback]);
  else if (service.release != null) {
    const remark = service.previousSpec === null ? "" : `: ${rollback}`;
    const message = `update paused ${failure.cause}${remark}`;
    const release = { ...service.release, phase: "failed", task: null, failure: message } as const;
    builder.add([updateRow("services", service, { release })]);
  }
}

function findDependencyFailure({ service, view }: StepContext): UpdateFailure | null {
  const { spec, release, updateStatus: status } = service;
  if (!hasDependencies(service) || release?.phase === "failed") return null;
  const fail = (cause: string) => ({ cause: `due to ${cause}`, error: cause });
  const failed = listDependencies(service, view).find((one) => hasFailedSteps(one, service));
  if (
    failed !== undefined &&
    (isJob(spec) || isHeld(service, view) || isUnstartedChange(service, failed, view))
  ) {
    return isTakenBackByUser(failed)
      ? { ...fail(`a user's rollback of service ${failed.spec.name}`), isCausedByUser: true }
      : fail(`failure of the release of service ${failed.spec.name}`);
  }
  if (spec.update?.failureAction !== "rollback" || status?.reason?.kind !== "waiting") return null;
  // The Docker CLI writes the services in any order, so an earlier failure may be about to be retried.
  const job = listAwaitedJobs(service, view).find(
    (one) =>
      isJob(one.spec) &&
      one.release == null &&
      !hasCompleted(one, view) &&
      (runEndedAt(one, view) ?? 0) > status.startedAt,
  );
  return job === undefined ? null : fail(`failure of job ${job.spec.name}`);
}

/** A job has no update status, so its rollback always counts as a failure. */
function isTakenBackByUser({ spec, updateStatus: status }: Service): boolean {
  return !isJob(spec) && (status?.failure === undefined || status.isCausedByUser === true);
}

/**
 * A service without old tasks is not held. Its new version must go back too, because a later write,
 * such as scaling, would start it without the steps.
 */
function isUnstartedChange(service: Service, { failedSteps }: Service, view: View): boolean {
  const { spec, specVersion, previousSpec, updateStatus } = service;
  if (previousSpec === null || isSameTaskSpec(previousSpec.task, spec.task)) return false;
  if (updateStatus?.state.startsWith("rollback") === true) return false;
  return (
    specVersion > (failedSteps?.requestedVersion ?? specVersion) &&
    !hasVersionStarted(service, view)
  );
}

/** Runs the release steps of a new version, and takes the version back if what it waits for fails. */

import { parseDependencies } from "../../model/depends-on.ts";
import { isJob, type Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { Change, View } from "../../store/types.ts";
import { type Controller, noChange } from "../common/controller.ts";
import {
  dependentServiceIds,
  hasCompleted,
  hasDependencies,
  listAwaitedJobs,
  listDependencies,
} from "../common/dependencies.ts";
import { isSameTaskSpec } from "../common/dirty.ts";
import { recordAwaitedJobs, recordEarlierSteps } from "../common/passed-steps.ts";
import { DecisionBuilder, setDesiredState } from "../common/rows.ts";
import {
  describeFailedDependency,
  endDependencyHold,
  findFailedDependency,
  holdForDependency,
} from "../control/failed-dependencies.ts";
import { changesManagerLevel, keepsFailedSteps } from "../earlier-releases/failed-steps.ts";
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
    yield* undecidedDependencyIds(change, view);
    for (const { id, failedSteps } of changesManagerLevel(change)
      ? view.table("services").all()
      : []) {
      if (failedSteps != null) yield id;
    }
    if (change.table === "services") {
      const { before, after } = change;
      const isAborted = before?.stepsAbortedVersion !== after?.stepsAbortedVersion;
      if (after && (after.release || before?.release || after.failedSteps || isAborted))
        yield after.id;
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
    const cause = isAborted ? userAbort : findJobFailure(context);
    const failed = isAborted ? undefined : findFailedDependency(service, view);
    const resumed = endDependencyHold(view, service, now);
    for (const task of listRejectedTasks(service, view)) {
      context.builder.add([setDesiredState(task, "remove", now)]);
    }
    if (failed !== undefined) followFailure(context, failed);
    else if (cause !== null) takeBack(context, cause);
    else if (areDependentsDecided(service, view)) {
      context.builder.add([updateRow("services", service, { failedSteps: null })]);
    } else if (resumed !== null) context.builder.add([updateRow("services", service, resumed)]);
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
function takeBack(context: StepContext, failure: UpdateFailure, dependency?: Service): void {
  const { service, view, now, builder } = context;
  const rollback = rollBackAutomatically(context, failure, { wasHeld: true });
  if (typeof rollback !== "string") {
    builder.add([rollback]);
    return;
  }
  const remark = service.previousSpec === null ? "" : `: ${rollback}`;
  const message = `update paused ${failure.cause}${remark}`;
  const release =
    dependency !== undefined && !keepsFailedSteps(view)
      ? holdForDependency(view, service, dependency, now, message)
      : service.release && {
          ...service.release,
          phase: "failed" as const,
          task: null,
          failure: message,
        };
  if (release != null) builder.add([updateRow("services", service, { release })]);
}

/** Failed steps take the waiting version back. The rollback of a job only holds it, as the job's failure did. */
function followFailure(context: StepContext, dependency: Service): void {
  const { service, view, now, builder } = context;
  const { spec, updateStatus: status } = dependency;
  if (isJob(spec)) {
    const release = holdForDependency(view, service, dependency, now);
    builder.add([updateRow("services", service, { release })]);
    return;
  }
  const isCausedByUser = status?.failure === undefined || status.isCausedByUser === true;
  const error = isCausedByUser
    ? `a user's rollback of service ${spec.name}`
    : describeFailedDependency(dependency);
  const failure = { cause: `due to ${error}`, error, ...(isCausedByUser && { isCausedByUser }) };
  takeBack(context, failure, dependency);
}

/** Returns true once the service's failed steps are stored in all dependents, so that it need not hold them. */
function areDependentsDecided(service: Service, view: View): boolean {
  if (service.failedSteps == null || keepsFailedSteps(view)) return false;
  // The write would conflict with the one that completes the rollback, and so delay it.
  if (service.updateStatus?.state === "rollback_started") return false;
  return [...view.table("services").by("dependency", service.spec.name.toLowerCase())].every(
    (one) => !findFailedDependency(one, view) && listRejectedTasks(one, view).length === 0,
  );
}

/** Yields the dependencies of a changed service, or of a changed task's, that still record failed steps. */
function* undecidedDependencyIds({ table, before, after }: Change, view: View): Iterable<string> {
  const service =
    table === "tasks" && before?.desired === "ready" && after?.desired !== "ready"
      ? view.table("services").get(before.serviceId)
      : table === "services" && before;
  if (!service || !hasDependencies(service)) return;
  for (const { id, failedSteps } of listDependencies(service, view))
    if (failedSteps != null) yield id;
}

/** Returns the tasks that still wait for the steps or the job of a version that was taken back or held. */
function listRejectedTasks(service: Service, view: View): readonly Task[] {
  const { id, spec, specVersion, previousSpec, release } = service;
  const isHeld = release?.failedDependencies !== undefined;
  if (!isHeld && !listDependencies(service, view).some(({ failedSteps }) => failedSteps != null))
    return [];
  const allowed = [...(previousSpec ? [previousSpec] : []), ...(isHeld ? [] : [spec])];
  return [...view.table("tasks").by("service", id)].filter(
    (task) =>
      task.desired === "ready" &&
      !task.isAdmitted &&
      !(isJob(spec) && task.specVersion === specVersion) &&
      parseDependencies(task.serviceLabels).length > 0 &&
      !allowed.some((one) => isSameTaskSpec(one.task, task.spec)),
  );
}

function findJobFailure({ service, view }: StepContext): UpdateFailure | null {
  const { spec, release, updateStatus: status } = service;
  if (release?.phase === "failed") return null;
  if (spec.update?.failureAction !== "rollback" || status?.reason?.kind !== "waiting") return null;
  // The Docker CLI writes the services in any order, so an earlier failure may be about to be retried.
  const job = listAwaitedJobs(service, view).find(
    (one) =>
      isJob(one.spec) &&
      one.release == null &&
      !hasCompleted(one, view) &&
      (runEndedAt(one, view) ?? 0) > status.startedAt,
  );
  if (job === undefined) return null;
  const error = describeFailedDependency(job);
  return { cause: `due to ${error}`, error };
}

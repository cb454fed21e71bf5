/** Describes what a deployment does to the runs of a job. */
import { findRunningMigration, isAwaitedJob } from "../../../manager/common/migrations.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import type { PlanWarningJson } from "../model/stack-plan.ts";

export function describeNextRun(view: View, before: Service, after: Service): PlanWarningJson[] {
  if (before.job?.iteration === after.job?.iteration) return [];
  const migration = findRunningMigration(view, before);
  if (migration !== undefined) {
    const Message = `the job runs again after its running task ${migration.id} has ended`;
    return [{ Kind: "job", Message }];
  }
  const isRunning = [...view.table("tasks").by("service", before.id)].some(
    ({ status, desired }) => status.state === "running" && desired !== "shutdown",
  );
  return isRunning
    ? [{ Kind: "job", Message: "the job runs again, and the run that is in progress is stopped" }]
    : [{ Kind: "job", Message: "the job runs again", IsRoutine: true }];
}

/** `written` has the rows after the deployment. */
export function findUnusedHealthCheck(written: View, service: Service): PlanWarningJson[] {
  const { labels, task } = service.spec;
  const hasCommand = (task.container.health?.test[0] ?? "NONE") !== "NONE";
  const hasCheck = hasCommand || labelText(shoalLabels.health, labels) !== undefined;
  if (!hasCheck || !isAwaitedJob(written, service)) return [];
  const Message =
    "its health check does not run, because only the exit code judges a job that another service waits for";
  return [{ Kind: "job", Message }];
}

/** Checks the schedule and the timeout of a job. A value that is already stored is always accepted. */
import { errorMessage } from "../../lib/errors.ts";
import { featureLevels } from "../../model/feature-level.ts";
import {
  invalidLabel,
  type LabelDefinition,
  labelKey,
  labelText,
  shoalLabels,
} from "../../model/labels.ts";
import { isEverDue, parseSchedule, usesScheduleMacro } from "../../model/schedule.ts";
import { isJob, type ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { requireLevel } from "../common/feature-levels.ts";
import { rpcError } from "./commit.ts";

export function checkJobLabels(view: View, spec: ServiceSpec, before: ServiceSpec | null): void {
  const isNew = (label: LabelDefinition) =>
    ![undefined, labelText(label, before?.labels ?? {})].includes(labelText(label, spec.labels));
  const refuse = (label: LabelDefinition, reason: string) => {
    const error = invalidLabel(
      labelKey(label, spec.labels),
      labelText(label, spec.labels) ?? "",
      reason,
    );
    return rpcError("invalid", errorMessage(error));
  };
  const hasSteps = labelText(shoalLabels.preStart, spec.labels) !== undefined;
  if (isNew(shoalLabels.timeout) && !isJob(spec) && !hasSteps) {
    throw refuse(shoalLabels.timeout, "it is for jobs only; use mode replicated-job or global-job");
  }
  const schedule = isNew(shoalLabels.schedule) ? parseSchedule(spec.labels) : null;
  if (schedule === null) return;
  if (!isEverDue(schedule)) throw refuse(shoalLabels.schedule, "this date never occurs");
  if (usesScheduleMacro(spec.labels)) {
    requireLevel(view, featureLevels.housekeeping, "schedules such as @daily");
  }
}

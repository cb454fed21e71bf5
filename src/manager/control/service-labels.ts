/** Checks the labels and the log driver of a service, which depend on the state of the swarm. */
import { failure } from "../../lib/errors.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { labelText, readLabel, shoalLabels } from "../../model/labels.ts";
import { forwardsLogs } from "../../model/log-options.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { readTaskApiAccess } from "../../model/task-api.ts";
import type { View } from "../../store/types.ts";
import { requireLevel } from "../feature-levels.ts";

/** Throws if the swarm cannot apply a label or the log driver of the spec. `before` is null for a new service. */
export function checkServiceLabels(
  view: View,
  spec: ServiceSpec,
  before: ServiceSpec | null,
): void {
  for (const label of [shoalLabels.secretEnv, shoalLabels.health, shoalLabels.ready]) {
    if (labelText(label, spec.labels) === undefined) continue;
    requireLevel(view, label.level, `the label ${label.key}`);
  }
  const { backupCheck } = shoalLabels;
  const { mounts } = spec.task.container;
  if (mounts.some(({ volume }) => labelText(backupCheck, volume?.labels ?? {}) !== undefined)) {
    requireLevel(view, backupCheck.level, `the label ${backupCheck.key}`);
  }
  if (forwardsLogs(spec.task.logDriver)) {
    requireLevel(view, featureLevels.delivery, "the log drivers syslog, gelf and fluentd");
  }
  checkTaskApi(view, spec, before);
}

/** Rejects `shoal.api` while a manager would ignore it, and a new value that names an unknown user. */
function checkTaskApi(view: View, { labels }: ServiceSpec, before: ServiceSpec | null): void {
  const { api } = shoalLabels;
  const access = readTaskApiAccess(labels);
  if (access === null) return;
  requireLevel(view, api.level, `the label ${api.key}`);
  // A service whose user has been removed can still be scaled and updated.
  const isUnchanged = readLabel(api, before?.labels ?? {}) === readLabel(api, labels);
  if (access.kind === "discover" || isUnchanged) return;
  const [user] = view.table("users").by("name", access.userName);
  if (user !== undefined) return;
  throw failure(
    "invalid",
    `invalid label ${api.key}=user:${access.userName}: no such user; create it first with \`shoal user create ${access.userName}\``,
  );
}

/** Checks the labels and the log driver of a service, which depend on the state of the swarm. */

import { command, say } from "../../lib/advice.ts";
import { failure } from "../../lib/errors.ts";
import { imageMountLevel } from "../../model/image-mounts.ts";
import { usedServiceLabels } from "../../model/label-effects.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import { logDriverLevel } from "../../model/log-options.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { readTaskApiAccess } from "../../model/task-api.ts";
import type { View } from "../../store/types.ts";
import { requireLabelSupport, requireLevel } from "../common/feature-levels.ts";

/** Throws if the swarm cannot apply a label, a mount or the log driver of the spec. `before` is null for a new service. */
export function checkServiceLabels(
  view: View,
  spec: ServiceSpec,
  before: ServiceSpec | null,
): void {
  requireLabelSupport(view, usedServiceLabels(spec.labels, spec.task));
  const { logDriver } = spec.task;
  const driver = logDriver?.name ? `the log driver ${logDriver.name}` : "these log options";
  requireLevel(view, logDriverLevel(logDriver), driver);
  requireLevel(view, imageMountLevel(spec.task.container.mounts), "image mounts");
  checkTaskApi(view, spec, before);
}

/** Rejects a new value of `shoal.api` that names an unknown user. */
function checkTaskApi(view: View, { labels }: ServiceSpec, before: ServiceSpec | null): void {
  const { api } = shoalLabels;
  const access = readTaskApiAccess(labels);
  if (access === null) return;
  // A service whose user has been removed can still be scaled and updated.
  const isUnchanged = readLabel(api, before?.labels ?? {}) === readLabel(api, labels);
  if (access.kind === "discover" || isUnchanged) return;
  const [user] = view.table("users").by("name", access.userName);
  if (user !== undefined) return;
  throw failure(
    "invalid",
    say`invalid label ${api.key}=user:${access.userName}: no such user; create it first with ${command("user create", access.userName)}`,
  );
}

/** Determines the feature level that a task needs on its node. */

import { type FeatureLevel, featureLevels } from "../model/feature-level.ts";
import { imageMountLevel } from "../model/image-mounts.ts";
import { usedServiceLabels } from "../model/label-effects.ts";
import { shoalLabels } from "../model/labels.ts";
import { logDriverLevel } from "../model/log-options.ts";
import type { Task } from "../model/task.ts";

export interface RequiredFeature {
  readonly level: FeatureLevel;
  /** Completes the sentence "the node does not support ...". */
  readonly name: string;
}

/** Returns the task's feature with the highest level, or null if every release can run the task. */
export function findRequiredFeature(
  task: Pick<Task, "serviceLabels" | "spec" | "volumes">,
): RequiredFeature | null {
  if (task.spec.container.client !== undefined) {
    return { level: featureLevels.releases, name: "shoal service run" };
  }
  const labels = [
    // Another service may have declared the managed volume that this task mounts.
    ...(task.volumes === undefined ? [] : [shoalLabels.volume]),
    ...usedServiceLabels(task.serviceLabels, task.spec).map(({ definition }) => definition),
  ];
  let highest = { level: logDriverLevel(task.spec.logDriver), name: "the log driver" };
  const mountLevel = imageMountLevel(task.spec.container.mounts);
  if (mountLevel > highest.level) highest = { level: mountLevel, name: "image mounts" };
  for (const { nodeLevel, nodeFeature, key } of labels) {
    if (nodeLevel === null || nodeLevel <= highest.level) continue;
    highest = { level: nodeLevel, name: nodeFeature ?? key };
  }
  return highest.level === featureLevels.initial ? null : highest;
}

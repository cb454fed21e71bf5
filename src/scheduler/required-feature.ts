/** Determines the feature level that a task needs on its node. */

import { isExclusive } from "../model/exclusive.ts";
import { type FeatureLevel, featureLevels } from "../model/feature-level.ts";
import { readLabel, shoalLabels } from "../model/labels.ts";
import { forwardsLogs } from "../model/log-options.ts";
import { hasAllowFrom } from "../model/network-policy.ts";
import { usesProbes } from "../model/probes.ts";
import type { Task } from "../model/task.ts";
import { declaresOneWriter } from "../model/volume-writers.ts";

export interface RequiredFeature {
  readonly level: FeatureLevel;
  /** Completes the sentence "the node does not support ...". */
  readonly name: string;
}

const exclusive: RequiredFeature = { level: featureLevels.storage, name: "shoal.exclusive" };
const taskApi: RequiredFeature = { level: featureLevels.accessControl, name: "shoal.api" };
const networkPolicy: RequiredFeature = {
  level: featureLevels.accessControl,
  name: "network policy",
};
const secretEnv: RequiredFeature = { level: featureLevels.accessControl, name: "shoal.secret-env" };
const logForwarding: RequiredFeature = { level: featureLevels.delivery, name: "the log driver" };
const probes: RequiredFeature = {
  level: featureLevels.delivery,
  name: "shoal.health and shoal.ready",
};
const oneWriter: RequiredFeature = {
  level: featureLevels.dataSafety,
  name: "shoal.volume.writers",
};
const managedVolumes: RequiredFeature = { level: featureLevels.storage, name: "managed volumes" };

/** Returns the task's feature with the highest level, or null if every release can run the task. */
export function findRequiredFeature(
  task: Pick<Task, "serviceLabels" | "spec" | "volumes">,
): RequiredFeature | null {
  if (declaresOneWriter(task.spec.container)) return oneWriter;
  if (forwardsLogs(task.spec.logDriver)) return logForwarding;
  if (usesProbes(task.serviceLabels)) return probes;
  if (readLabel(shoalLabels.api, task.serviceLabels) !== null) return taskApi;
  if (hasAllowFrom(task.serviceLabels)) return networkPolicy;
  if (readLabel(shoalLabels.secretEnv, task.serviceLabels) !== null) return secretEnv;
  if (task.volumes !== undefined) return managedVolumes;
  return isExclusive(task.serviceLabels) ? exclusive : null;
}

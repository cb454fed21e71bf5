/** Derives from the declarations what a change of labels does, and which releases can apply them. */
import { type FeatureLevel, featureLevels } from "./feature-level.ts";
import { findName } from "./label-definition.ts";
import {
  allLabels,
  findLabel,
  type LabelDefinition,
  type LabelTarget,
  readLabel,
} from "./labels.ts";
import { imageLabel } from "./spec-comparison.ts";
import type { Labels } from "./stored.ts";
import type { TaskSpec } from "./task.ts";

/** A label that is set on an object. */
export interface UsedLabel {
  readonly definition: LabelDefinition;
  /** The key as it is spelled on the object. */
  readonly key: string;
  /** The current or the earlier name, whichever `key` spells. */
  readonly name: string;
  /** The feature level that managers need for this spelling and this value. */
  readonly managerLevel: FeatureLevel;
}

const replacingLabels = allLabels.filter(({ change }) => change === "replaces-task");
const taskBoundKeys: ReadonlySet<string> = new Set([
  ...allLabels.flatMap(({ change, spellings }) => (change === "live" ? [] : spellings)),
  // A deployment keeps the service's image if this label already names the one of the file.
  imageLabel,
]);

/** Returns the values that a task must share with its service. Any difference replaces the task. */
export function replacingValues(labels: Labels): readonly unknown[] {
  return replacingLabels.map((definition) => {
    const value = readLabel(definition, labels);
    return definition.taskPart === undefined ? value : definition.taskPart(value, labels);
  });
}

/**
 * Returns `labels` with those that are not live taken from `source`. They must stay with their task
 * spec, or one user's image could get the socket or devices that an admin gave another.
 */
export function withTaskLabelsOf(source: Labels, labels: Labels): Labels {
  return Object.fromEntries([
    ...Object.entries(labels).filter(([key]) => !taskBoundKeys.has(key)),
    ...Object.entries(source).filter(([key]) => taskBoundKeys.has(key)),
  ]);
}

/** Returns the known labels that have an effect on this kind of object. */
export function usedLabels(target: LabelTarget, labels: Labels): UsedLabel[] {
  const used: UsedLabel[] = [];
  for (const key in labels) {
    const definition = key.startsWith("shoal.") ? findLabel(key) : undefined;
    const text = labels[key] ?? "";
    if (definition === undefined || !definition.targets.includes(target)) continue;
    if (definition.isInternal === true || text === definition.neutralValue) continue;
    const name = findName(definition, key);
    const managerLevel = Math.max(
      definition.level,
      name === definition.key ? (definition.renamed?.level ?? 0) : 0,
      definition.parser.valueLevel?.(text) ?? 0,
      // Earlier releases know only one spelling of each label.
      key.startsWith(name) ? 0 : featureLevels.stagedFailover,
    ) as FeatureLevel;
    used.push({ definition, key, name, managerLevel });
  }
  return used;
}

/** Returns the labels of a service and those of the volumes that it mounts. */
export function usedServiceLabels(labels: Labels, { container }: TaskSpec): UsedLabel[] {
  return [
    ...usedLabels("service", labels),
    ...container.mounts.flatMap(({ volume }) => usedLabels("volume", volume?.labels ?? {})),
  ];
}

/**
 * Keeps the replicated state within what every manager supports. A manager exits when a log entry
 * names a table that it does not have, and it ignores labels that it does not know.
 */

import { failure } from "../../lib/errors.ts";
import { type FeatureLevel, featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import { imageMountLevel } from "../../model/image-mounts.ts";
import { type UsedLabel, usedLabels, usedServiceLabels } from "../../model/label-effects.ts";
import type { Node } from "../../model/node.ts";
import { usesScheduleMacro } from "../../model/schedule.ts";
import { tableDefinitions, tableNames } from "../../store/definitions.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** Returns a manager that has reported a level below `level`, if there is one. */
export function managerBelowLevel(view: View, level: number): Node | undefined {
  for (const node of view.table("nodes").by("manager", "yes")) {
    if (isBelowLevel(node, level)) return node;
  }
  return undefined;
}

/** Returns true if no manager has reported a level below `level`. */
export function managersHaveLevel(view: View, level: FeatureLevel): boolean {
  return managerBelowLevel(view, level) === undefined;
}

/** Throws `failed-precondition`, naming a manager that is too old for `feature`. */
export function requireLevel(
  view: View,
  level: FeatureLevel,
  feature = "this feature",
  advice = "upgrade it first",
): void {
  const outdatedManager = managerBelowLevel(view, level);
  if (outdatedManager === undefined) return;
  throw failure(
    "failed-precondition",
    `manager ${outdatedManager.description?.hostname} runs an earlier release that does not support ${feature}; ${advice}`,
  );
}

/** Throws `failed-precondition` for a label that must not be set while a manager would ignore it. */
export function requireLabelSupport(view: View, labels: readonly UsedLabel[]): void {
  for (const { definition, name, managerLevel } of labels) {
    const { key, level, renamed, withOlderManager } = definition;
    const feature = `the label ${name}`;
    const isRefused = withOlderManager === "refused";
    if (isRefused) requireLevel(view, level, feature);
    // A new name is always refused, because a user who switches to it would lose a working label.
    if (renamed !== undefined && name === key) {
      requireLevel(
        view,
        renamed.level,
        feature,
        `upgrade it first, or use the earlier name ${renamed.from}`,
      );
    }
    if (isRefused) requireLevel(view, managerLevel, `this value of ${feature}`);
  }
}

/** Throws `failed-precondition` if a manager could not apply these groups. */
export function requireTables(view: View, groups: readonly ActionGroup[]): void {
  for (const table of new Set(groups.flat().map((action) => action.table))) {
    const { level, feature } = tableDefinitions[table];
    requireLevel(view, level, feature);
  }
}

/** Throws `failed-precondition` if a node of this level cannot be a manager of the swarm. */
export function requireManagerCandidate(view: View, level: number, name: string): void {
  const feature = unsupportedFeature(view, level);
  if (feature === undefined) return;
  throw failure(
    "failed-precondition",
    `${name} cannot become a manager: it runs an earlier release that does not support ${feature}; upgrade it first`,
  );
}

function unsupportedFeature(view: View, level: number): string | undefined {
  for (const { name, managerLevel } of labelsInUse(view)) {
    if (managerLevel > level) return `the label ${name}, which this swarm uses`;
  }
  for (const table of tableNames) {
    const { level: requiredLevel, feature } = tableDefinitions[table];
    if (level >= requiredLevel) continue;
    // Even an empty table counts if all managers support it, because the log may contain rows that
    // were since removed.
    if (view.table(table).size > 0 || managersHaveLevel(view, requiredLevel)) return feature;
  }
  if (level >= featureLevels.runtimes) return undefined;
  for (const { spec } of view.table("services").all()) {
    if (imageMountLevel(spec.task.container.mounts) > level)
      return "image mounts, which this swarm uses";
    if (level >= featureLevels.housekeeping) continue;
    if (usesScheduleMacro(spec.labels)) return "schedules such as @daily, which this swarm uses";
  }
  return undefined;
}

function* labelsInUse(view: View): Iterable<UsedLabel> {
  for (const { spec } of view.table("clusters").all()) yield* usedLabels("swarm", spec.labels);
  for (const { spec } of view.table("networks").all()) yield* usedLabels("network", spec.labels);
  for (const { spec } of view.table("services").all()) {
    yield* usedServiceLabels(spec.labels, spec.task);
  }
}

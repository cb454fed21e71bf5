/**
 * While a manager has an earlier release, the failure of release steps is not stored in the services
 * that have waited for them. It remains on the service whose steps have failed, until its next update.
 */
import { featureLevels, isBelowLevel } from "../../model/feature-level.ts";
import type { Node } from "../../model/node.ts";
import type { FailedSteps } from "../../model/release.ts";
import { isJob, type Service } from "../../model/service.ts";
import { isEquivalentSpec, withScale } from "../../model/spec-comparison.ts";
import type { Change, View } from "../../store/types.ts";
import { managersHaveLevel } from "../common/feature-levels.ts";

export function keepsFailedSteps(view: View): boolean {
  return !managersHaveLevel(view, featureLevels.safeEdits);
}

/** Returns true if the change may end the rules of an earlier release, which no write to a service shows. */
export function changesManagerLevel({ table, before, after }: Change): boolean {
  const isEarlier = (node: Node | null) =>
    node?.manager != null && isBelowLevel(node, featureLevels.safeEdits);
  return table === "nodes" && isEarlier(before) && !isEarlier(after);
}

/** Returns true for a version that is older than the steps, which their record must not hold back. */
export function ignoresKeptSteps(service: Service, steps: FailedSteps, view: View): boolean {
  const { spec, specVersion, previousSpec, previousSpecVersion, updateStatus } = service;
  if (!keepsFailedSteps(view)) return false;
  if (updateStatus?.state.startsWith("rollback") && specVersion > steps.requestedVersion)
    return true;
  if (isJob(spec) || previousSpec === null || previousSpecVersion === null) return false;
  const isOnlyScaled = isEquivalentSpec(withScale(previousSpec, spec), spec);
  return isOnlyScaled && previousSpecVersion <= steps.requestedVersion;
}

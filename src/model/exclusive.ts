/** The label `shoal.exclusive`, which keeps two tasks of a slot from ever running at the same time. */
import { invalidLabel, labelText, readLabel, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";

export function isExclusive(labels: Labels): boolean {
  return readLabel(shoalLabels.exclusive, labels) !== null;
}

/** Returns the duration of the lease in ms, or null if the labels request no lease. */
export function leaseDurationMs(labels: Labels): number | null {
  const mode = readLabel(shoalLabels.exclusive, labels);
  return typeof mode === "number" ? mode : null;
}

/** Throws ShoalError("invalid") if an exclusive service has a setting that runs two tasks at once. */
export function validateExclusive(spec: ServiceSpec): void {
  const text = labelText(shoalLabels.exclusive, spec.labels);
  const conflict = text === undefined ? null : findConflict(spec);
  if (conflict !== null) throw invalidLabel(shoalLabels.exclusive.key, text ?? "", conflict);
}

function findConflict({ mode, update, rollback, labels }: ServiceSpec): string | null {
  if (mode.kind !== "replicated") {
    return `it is supported only for replicated services, and this service has the mode ${mode.kind}`;
  }
  const overlaps = "starts a new task before the old one has stopped";
  if (update?.order === "start-first")
    return `the update order start-first ${overlaps}; use stop-first`;
  if (rollback?.order === "start-first")
    return `the rollback order start-first ${overlaps}; use stop-first`;
  if (readLabel(shoalLabels.drain, labels) === "start-first")
    return `shoal.drain=start-first ${overlaps}; use stop-first`;
  if (readLabel(shoalLabels.rebalance, labels) === "auto")
    return `shoal.rebalance=auto ${overlaps}; remove that label`;
  return null;
}

/** The setting that switches the mesh on and off. */
import { readLabel } from "../../../model/labels.ts";
import { meshLabel } from "../../../model/mesh-label.ts";
import type { Labels } from "../../../model/stored.ts";

/** `labels` are those of the cluster's spec. */
export function isMeshRequested(labels: Labels): boolean {
  return readLabel(meshLabel, labels);
}

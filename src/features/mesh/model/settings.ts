/** The setting that switches the mesh on and off. */
import { readLabel } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import { mesh as meshLabel } from "./labels.ts";

/** `labels` are those of the cluster's spec. */
export function isMeshRequested(labels: Labels): boolean {
  return readLabel(meshLabel, labels);
}

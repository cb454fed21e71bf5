/** Describes the hidden image that keeps the layers of a cached build step. */
import { buildCacheComment, projectLabel } from "../../model/image.ts";
import type { StageState } from "../../specs/dockerfile/stage-state.ts";

/** The image of a build with a `scope` names it, so that it is removed with its last stack. */
export function toCacheImage(
  file: StageState["file"],
  scope: string | undefined,
): StageState["file"] {
  const hidden = { ...file, comment: buildCacheComment };
  if (scope === undefined) return hidden;
  const labels = { ...file.config.labels, [projectLabel]: scope };
  return { ...hidden, config: { ...file.config, labels } };
}

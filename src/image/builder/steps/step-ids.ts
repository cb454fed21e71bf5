/**
 * Computes the IDs of steps. An image ID is the digest of the whole configuration, so computing it
 * for each step of a long stage would take quadratic time. Above a size limit, steps that only
 * change the configuration get a chained digest instead.
 */
import { createHash } from "node:crypto";
import { imageSize } from "../../../specs/dockerfile/image-size.ts";
import type { Instruction } from "../../../specs/dockerfile/instructions.ts";
import { type StageState, withoutTimestamps } from "../../../specs/dockerfile/stage-state.ts";
import { writeConfig } from "../../../specs/image/config.ts";
import { computeDigest } from "../../store/content/content-store.ts";

/** Maximum size of a configuration that is hashed in full for every step, in bytes. */
const hashedBytesMax: number = 64 * 1024;
const layerKinds: ReadonlySet<string> = new Set(["run", "copy", "add"]);

/** Returns the ID that the state's image has, or would have if it were stored. */
export function computeImageId({ imageId, file }: StageState): string {
  return imageId ?? computeDigest(writeConfig(file));
}

/**
 * Returns the short ID that the classic builder prints after a step. At the end of a stage, it is
 * the real image ID. The same is true before RUN, COPY or ADD, because the image is kept if one of
 * them fails.
 */
export function displayId(state: StageState, next: Instruction | undefined): string {
  const needsImageId = next === undefined || layerKinds.has(next.kind);
  return ((needsImageId ? undefined : state.configKey) ?? computeImageId(state)).slice(7, 19);
}

/**
 * Returns the cache key of a step that changes no files. `inputs` is everything that the step reads
 * in addition to the state.
 */
export function configStepKey(
  before: StageState,
  after: StageState,
  inputs: readonly unknown[],
): { readonly key: string; readonly isChained: boolean } {
  const hashConfig = ({ file }: StageState) => computeDigest(writeConfig(withoutTimestamps(file)));
  if (before.configKey === undefined && imageSize(after.file) <= hashedBytesMax) {
    return { key: hashConfig(after), isChained: false };
  }
  const previousKey = before.configKey ?? [hashConfig(before), ...before.args];
  const hash = createHash("sha256").update(JSON.stringify([previousKey, before.key, ...inputs]));
  return { key: `sha256:${hash.digest("hex")}`, isChained: true };
}

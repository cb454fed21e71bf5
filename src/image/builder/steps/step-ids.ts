/**
 * The IDs of steps. An image's ID is the digest of its whole configuration, so computing it for each step of a long stage
 * would take quadratic time. Past a size, steps that only change the configuration get a chained digest instead.
 */
import { createHash } from "node:crypto";
import { imageSize } from "../../dockerfile/image-size.ts";
import type { Instruction } from "../../dockerfile/instructions.ts";
import { type StageState, timeless } from "../../dockerfile/stage-state.ts";
import { writeConfig } from "../../format/config.ts";
import { digestOf } from "../../store/content/content-store.ts";

/** Largest configuration that is hashed for every step, in bytes. */
const hashedBytesMax: number = 64 * 1024;
const layerKinds: ReadonlySet<string> = new Set(["run", "copy", "add"]);

/** Returns the ID that the state's image has, or would have. */
export function idOf({ imageId, file }: StageState): string {
  return imageId ?? digestOf(writeConfig(file));
}

/** Returns the short ID that the classic builder prints. It is the image's ID wherever the next step may fail and leave that image. */
export function shownId(state: StageState, next: Instruction | undefined): string {
  const isExact = next === undefined || layerKinds.has(next.kind);
  return ((isExact ? undefined : state.configKey) ?? idOf(state)).slice(7, 19);
}

/** Returns the cache key of a step that changes no file. `inputs` is everything that the step reads besides the state. */
export function configStepKey(
  before: StageState,
  after: StageState,
  inputs: readonly unknown[],
): { readonly key: string; readonly isChained: boolean } {
  const whole = ({ file }: StageState) => digestOf(writeConfig(timeless(file)));
  if (before.configKey === undefined && imageSize(after.file) <= hashedBytesMax) {
    return { key: whole(after), isChained: false };
  }
  const earlier = before.configKey ?? [whole(before), ...before.args];
  const hash = createHash("sha256").update(JSON.stringify([earlier, before.key, ...inputs]));
  return { key: `sha256:${hash.digest("hex")}`, isChained: true };
}

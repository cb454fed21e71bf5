/** The managed volumes that keep the data in the `VOLUME` paths of a project's images. */

import { cleanPath } from "../lib/clean-path.ts";
import { sha256 } from "../lib/sha256.ts";
import { isBuiltFolder } from "./built-folders.ts";
import { formatSlotTemplate, parseSlotTemplate, type SlotNames } from "./slot-template.ts";
import type { Mount } from "./task.ts";
import { isPerSlot } from "./task-volumes.ts";

/** A path that an image declares as a `VOLUME`. */
export interface DeclaredVolume {
  /** As the image spells it. */
  readonly path: string;
  /** What the image copies there: its own program, initial data, or nothing. */
  readonly content: "code" | "seed" | "none";
}

/** Follows the stack's name in the name of such a volume. */
export const imageVolumePrefix = "image-volume";

const scratchPath =
  /^\/((var\/)?(tmp|run|lock|cache|logs?)|dev|proc|sys)(\/|$)|\/(tmp|temp|cache)$/;

/** Returns true for a path whose content a program can do without, such as `/tmp`. */
export function isScratchPath(path: string): boolean {
  const normalized = cleanPath(path);
  return scratchPath.test(normalized) || isBuiltFolder(normalized);
}

/** Returns the name of the volume that a container gets for a mount without a source. */
export function anonymousVolumeName(containerId: string, target: string): string {
  return sha256(`${containerId} ${target}`);
}

/** Returns true for the name of an image's volume, including one that was a task's anonymous volume. */
export function isImageVolumeName(name: string): boolean {
  return name.includes(`_${imageVolumePrefix}.`) || isAnonymousName(name);
}

export function isAnonymousName(name: string): boolean {
  return /^[0-9a-f]{64}$/.test(name);
}

export function isImageVolume({ kind, source }: Pick<Mount, "kind" | "source">): boolean {
  return kind === "volume" && source !== null && isImageVolumeName(source);
}

/** Returns true for an image's volume that each replica has for itself, and no one-off task gets. */
export function isReplicaVolume(mount: Mount): boolean {
  return isImageVolume(mount) && isPerSlot(mount.source ?? "");
}

/** Returns the source of the mount. A shared one names the first slot's volume for all tasks. */
export function formatImageVolume(names: SlotNames, isShared: boolean): string {
  return isShared ? (names.inherited.get(1) ?? `${names.base}-1`) : formatSlotTemplate(names);
}

/** `defaultBase` stands in if the source is only the name of an anonymous volume. */
export function parseImageVolume(source: string, defaultBase: string): SlotNames {
  if (isAnonymousName(source)) return { base: defaultBase, inherited: new Map([[1, source]]) };
  return parseSlotTemplate(source) ?? { base: source.replace(/-1$/, ""), inherited: new Map() };
}

export function findMountAt<M extends Pick<Mount, "target">>(
  mounts: readonly M[],
  path: string,
): M | undefined {
  return mounts.find(({ target }) => cleanPath(target) === cleanPath(path));
}

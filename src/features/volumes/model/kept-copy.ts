/**
 * A kept copy is data that lost its name to a promotion, a restore or a reset. It may have writes
 * that no other copy has, so it becomes a managed volume of its own until a user removes it.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import { shoalLabels } from "../../../model/labels.ts";
import type { Volume } from "../../../model/volume.ts";
import { declaredWriters } from "../../../model/volume-declarations.ts";
import { getVolumeOwner } from "./volume-owner.ts";

const keptName = /^(.+)-replaced-[0-9a-z]{8}$/;

/** Returns the name under which a copy of the volume `name` is kept. */
export function keptCopyName(name: string, copyId: string): string {
  return `${name.slice(0, 230)}-replaced-${copyId.slice(0, 8)}`;
}

/** Returns the record of a kept copy. It has no copy ID, so its node announces it to the managers. */
export function asKeptCopy(volume: Volume, name: string, at: InstantMs, isSpare = false): Volume {
  const { copyId: _copyId, isSealed: _isSealed, ...rest } = volume;
  const hasOneWriter = declaredWriters(volume.labels) === "one";
  const labels = {
    [shoalLabels.volume.key]: "pinned",
    ...(hasOneWriter && { [shoalLabels.volumeWriters.key]: "one" }),
  };
  return {
    ...rest,
    labels,
    stack: getVolumeOwner(volume),
    keptFrom: { name, at, ...(isSpare && { isSpare }) },
  };
}

/**
 * Recognizes a kept copy that the managers do not know, so that it is announced again. It has no
 * `keptFrom` if an earlier release has renamed it, or if a crash has interrupted the renaming.
 */
export function completeKeptCopy(volume: Volume, renamedAt: InstantMs): Volume {
  const { name = keptName.exec(volume.name)?.[1], at = renamedAt } = volume.keptFrom ?? {};
  return name !== undefined && volume.copyId === null
    ? asKeptCopy(volume, name, at, volume.keptFrom?.isSpare)
    : volume;
}

/** Finds the data that seems to be in a named volume, but that a `VOLUME` of the image diverts. */
import { posix } from "node:path";
import { isBuiltFolder } from "../../model/built-folders.ts";
import type { MountPoint } from "../../model/container.ts";
import { hasProjectFiles } from "../../model/image-mounts.ts";
import type { Mount } from "../../model/task.ts";

const namedPathsMax = 3;

/** Returns the warning for a task with these mount points, of which its spec has `requested`, or null. */
export function describeHiddenData(
  mounts: readonly MountPoint[],
  requested: readonly Pick<Mount, "target">[],
): string | null {
  const ownTargets = new Set(requested.map(({ target }) => posix.resolve(target)));
  const hidden = mounts.flatMap(({ target, isAnonymous }) => {
    const path = posix.resolve(target);
    if (!isAnonymous || ownTargets.has(path)) return [];
    const outer = findOuterMount(mounts, path);
    if (outer?.kind !== "volume" || outer.isAnonymous || outer.readOnly) return [];
    return hasProjectFiles(outer) && isBuiltFolder(path) ? [] : path;
  });
  if (hidden.length === 0) return null;
  const paths = hidden.slice(0, namedPathsMax).join(", ");
  return `the data in ${paths} ends with this task, because the image declares a VOLUME there, which hides the volume above it; to keep the data of later tasks, mount a named volume on exactly that path`;
}

function findOuterMount(mounts: readonly MountPoint[], path: string): MountPoint | undefined {
  return mounts
    .filter(({ target }) => path.startsWith(`${posix.resolve(target)}/`))
    .sort((a, b) => b.target.length - a.target.length)[0];
}

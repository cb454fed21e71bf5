/** Mounts of a container: the requested ones, and a volume for each of its image's VOLUMEs. */
import { createHash } from "node:crypto";
import type { Container, MountPoint } from "../../model/container.ts";
import type { Mount } from "../../model/task.ts";

/** Every mount of a container. Volumes have a name: one without is given its own, the same whenever it is asked again. */
export function mountPointsOf(
  containerId: string,
  mounts: readonly Mount[],
  imageVolumes: readonly string[],
  hostPathOf: (volume: string) => string,
): readonly MountPoint[] {
  const taken = new Set(mounts.map(({ target }) => spelling(target)));
  const more = imageVolumes.filter((path) => !taken.has(spelling(path))).map(imageVolume);
  return [...mounts, ...more].map((mount) => {
    if (mount.kind !== "volume") return { ...mount, isAnonymous: false, hostPath: null };
    const own = createHash("sha256").update(`${containerId} ${mount.target}`).digest("hex");
    const source = mount.source ?? own;
    return { ...mount, source, isAnonymous: mount.source === null, hostPath: hostPathOf(source) };
  });
}

/** Recomputes the paths of a stored container, because the data root may have moved since its record was written. */
export function withCurrentPaths(
  container: Container,
  directory: string,
  hostPathOf: (volume: string) => string,
): Container {
  return {
    ...container,
    directory,
    logPath: container.logPath === "" ? "" : `${directory}/${container.id}-json.log`,
    mounts: container.mounts.map((mount) =>
      mount.kind === "volume" && mount.source !== null
        ? { ...mount, hostPath: hostPathOf(mount.source) }
        : mount,
    ),
  };
}

function imageVolume(target: string): Mount {
  return {
    kind: "volume",
    source: null,
    target,
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    createSource: false,
    nonRecursive: false,
    volume: null,
  };
}

function spelling(path: string): string {
  return path
    .split("/")
    .filter((part) => part !== "" && part !== ".")
    .join("/");
}

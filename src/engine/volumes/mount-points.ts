/**
 * Computes a container's mount points: the requested mounts, and a volume for each VOLUME of its
 * image.
 */

import type { Container, MountPoint } from "../../model/container.ts";
import { anonymousVolumeName } from "../../model/image-volumes.ts";
import type { Mount } from "../../model/task.ts";

/**
 * Returns all mount points of a container. An anonymous volume gets a deterministic name derived
 * from the container ID and the target.
 */
export function buildMountPoints(
  containerId: string,
  mounts: readonly Mount[],
  imageVolumes: readonly string[],
  volumeHostPath: (volume: string) => string,
): readonly MountPoint[] {
  const requestedTargets = new Set(mounts.map(({ target }) => normalizePath(target)));
  const imageMounts = imageVolumes
    .filter((path) => !requestedTargets.has(normalizePath(path)))
    .map(imageVolume);
  return [...mounts, ...imageMounts].map((mount) => {
    if (mount.kind !== "volume") return { ...mount, isAnonymous: false, hostPath: null };
    const source = mount.source ?? anonymousVolumeName(containerId, mount.target);
    return {
      ...mount,
      source,
      isAnonymous: mount.source === null,
      hostPath: volumeHostPath(source),
    };
  });
}

/** Recomputes the paths of a stored container, because the data root may have moved since its record was written. */
export function withCurrentPaths(
  container: Container,
  directory: string,
  volumeHostPath: (volume: string) => string,
): Container {
  return {
    ...container,
    directory,
    logPath: container.logPath === "" ? "" : `${directory}/${container.id}-json.log`,
    mounts: container.mounts.map((mount) =>
      mount.kind === "volume" && mount.source !== null
        ? { ...mount, hostPath: volumeHostPath(mount.source) }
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

function normalizePath(path: string): string {
  return path
    .split("/")
    .filter((part) => part !== "" && part !== ".")
    .join("/");
}

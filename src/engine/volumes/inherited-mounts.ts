/** Resolves the mounts that a container inherits from other containers (`--volumes-from`). */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { Mount } from "../../model/task.ts";
import { findByReference } from "../containers/lookup.ts";

/**
 * Returns the container's own mounts and those inherited from the containers in `volumesFrom`. If
 * both have the same target, the container's own mount wins unless it is an anonymous volume.
 * Throws errors with Docker's wording.
 */
export function resolveVolumesFrom(
  volumesFrom: readonly string[],
  own: readonly Mount[],
  containers: readonly Container[],
): { readonly own: readonly Mount[]; readonly inherited: readonly Mount[] } {
  const isAnonymous = ({ kind, source }: Mount) => kind === "volume" && source === null;
  const explicitMounts = own.filter((mount) => !isAnonymous(mount));
  const inherited = inheritedMounts(volumesFrom, explicitMounts, containers);
  const inheritedTargets = new Set(inherited.map(({ target }) => target));
  const remaining = own.filter(
    (mount) => !isAnonymous(mount) || !inheritedTargets.has(mount.target),
  );
  return { own: remaining, inherited };
}

function inheritedMounts(
  volumesFrom: readonly string[],
  own: readonly Mount[],
  containers: readonly Container[],
): readonly Mount[] {
  const ownTargets = new Set(own.map(({ target }) => target));
  const mountsByTarget = new Map<string, Mount>();
  for (const text of volumesFrom) {
    const [reference = "", ...rest] = text.split(":");
    const mode = rest.join(":");
    if (reference === "") {
      throw failure("invalid", "volumes-from specification cannot be an empty string");
    }
    if (!["", "ro", "rw", "z", "Z"].includes(mode)) {
      throw failure("invalid", `invalid mode: ${mode}`);
    }
    for (const { isAnonymous, hostPath, relabel, ...mount } of findByReference(
      containers,
      reference,
    ).mounts) {
      if (ownTargets.has(mount.target) || mount.kind === "tmpfs") continue;
      const readOnly = mount.readOnly || mode === "ro";
      // The volume was already populated for its first container.
      const volume = { subpath: "", labels: {}, driver: null, ...mount.volume, noCopy: true };
      // A private SELinux label would lock the first container out, so it is not inherited.
      const label = mode === "z" || mode === "Z" ? mode : relabel && "z";
      mountsByTarget.set(mount.target, {
        ...mount,
        readOnly,
        volume,
        ...(label && { relabel: label }),
      });
    }
  }
  return [...mountsByTarget.values()];
}

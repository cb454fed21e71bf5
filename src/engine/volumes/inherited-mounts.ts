/** Mounts that a container takes over from others (`--volumes-from`). */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { Mount } from "../../model/task.ts";
import { findByReference } from "../containers/lookup.ts";

/** `own`, and after it the mounts of the containers in `volumesFrom`. One with a source keeps its place, and an anonymous volume leaves it to them. Throws in docker's words. */
export function withInherited(
  volumesFrom: readonly string[],
  own: readonly Mount[],
  containers: readonly Container[],
): { readonly own: readonly Mount[]; readonly inherited: readonly Mount[] } {
  const isAnonymous = ({ kind, source }: Mount) => kind === "volume" && source === null;
  const fixed = own.filter((mount) => !isAnonymous(mount));
  const inherited = inheritedMounts(volumesFrom, fixed, containers);
  const covered = new Set(inherited.map(({ target }) => target));
  const left = own.filter((mount) => !isAnonymous(mount) || !covered.has(mount.target));
  return { own: left, inherited };
}

function inheritedMounts(
  volumesFrom: readonly string[],
  own: readonly Mount[],
  containers: readonly Container[],
): readonly Mount[] {
  const taken = new Set(own.map(({ target }) => target));
  const found = new Map<string, Mount>();
  for (const text of volumesFrom) {
    const [reference = "", ...rest] = text.split(":");
    const mode = rest.join(":");
    if (reference === "") {
      throw failure("invalid", "volumes-from specification cannot be an empty string");
    }
    if (!["", "ro", "rw", "z", "Z"].includes(mode)) {
      throw failure("invalid", `invalid mode: ${mode}`);
    }
    for (const { isAnonymous, hostPath, ...mount } of findByReference(containers, reference)
      .mounts) {
      if (taken.has(mount.target) || mount.kind === "tmpfs") continue;
      const readOnly = mount.readOnly || mode === "ro";
      // The volume has been filled for its first container.
      const volume = { subpath: "", labels: {}, driver: null, ...mount.volume, noCopy: true };
      found.set(mount.target, { ...mount, readOnly, volume });
    }
  }
  return [...found.values()];
}

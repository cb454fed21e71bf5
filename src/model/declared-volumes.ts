/** The `Volumes` of a container's configuration, which a commit passes on to the new image. */
import type { Container } from "./container.ts";
import type { Mount } from "./task.ts";

/**
 * Returns true for an anonymous volume from `-v PATH`. An anonymous volume from `--mount` is listed
 * in `Mounts` instead.
 */
export function isVolumesEntry(
  { host: hostConfig }: Container,
  { kind, source, written: originalSyntax }: Mount,
): boolean {
  return (
    hostConfig !== undefined &&
    kind === "volume" &&
    source === null &&
    originalSyntax?.field !== "Mounts"
  );
}

/** Returns the paths that the image or the request declares as volumes, even if another mount covers them. */
export function declaredVolumes(container: Container): readonly string[] {
  const { declared, mounts, spec } = container;
  const requested = spec.mounts.filter((mount) => isVolumesEntry(container, mount));
  const imageVolumes =
    declared?.volumes ??
    mounts.filter(({ isAnonymous }) => isAnonymous).map(({ target }) => target);
  return [
    ...new Set([
      ...imageVolumes,
      ...(container.host?.requestedVolumes ?? []),
      ...requested.map(({ target, written: originalSyntax }) => originalSyntax?.target ?? target),
    ]),
  ];
}

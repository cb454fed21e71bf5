/** Determines whether `docker cp` may write to a path in a container. */
import type { Container } from "../../../model/container.ts";

/**
 * Returns Docker's error message if `path` is read-only, or null if it is writable. The path must
 * not contain symlinks.
 */
export function findWriteError(
  { mounts, pid, readOnly }: Pick<Container, "mounts" | "pid" | "readOnly">,
  path: string,
): string | null {
  const [mount] = mounts
    .filter(({ target }) => path === target || path.startsWith(`${target}/`))
    .toSorted((a, b) => b.target.length - a.target.length);
  // A tmpfs exists only while the container runs.
  if (mount !== undefined && (mount.kind !== "tmpfs" || pid > 0)) {
    return mount.readOnly ? "mounted volume is marked read-only" : null;
  }
  return readOnly ? "container rootfs is marked read-only" : null;
}

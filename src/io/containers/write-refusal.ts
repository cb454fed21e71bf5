/** Places of a container that nobody may write to from outside. */
import type { Container } from "../../model/container.ts";

/** Why `path`, which leads through no link, cannot be written to, in docker's words; null when it can. */
export function writeRefusal(
  { mounts, pid, readOnly }: Pick<Container, "mounts" | "pid" | "readOnly">,
  path: string,
): string | null {
  const [mount] = mounts
    .filter(({ target }) => path === target || path.startsWith(`${target}/`))
    .toSorted((a, b) => b.target.length - a.target.length);
  // A tmpfs is there only while the container runs.
  if (mount !== undefined && (mount.kind !== "tmpfs" || pid > 0)) {
    return mount.readOnly ? "mounted volume is marked read-only" : null;
  }
  return readOnly ? "container rootfs is marked read-only" : null;
}

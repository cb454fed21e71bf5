/** Filters the entries of a tar archive as it streams. */
import { rewriteArchive } from "./tar-entries.ts";

/**
 * Omits the entries for which `shouldInclude` returns false. That function receives absolute paths
 * without a trailing slash.
 */
export function filterTar(
  archive: AsyncIterable<Uint8Array>,
  shouldInclude: (path: string) => boolean,
): AsyncIterable<Uint8Array> {
  return rewriteArchive(archive, (entry) =>
    shouldInclude(toAbsolutePath(entry.path)) ? entry : null,
  );
}

/** Converts an entry's name to an absolute path, so `./a/` becomes `/a`. */
export function toAbsolutePath(name: string): string {
  return `/${name.replace(/^\.?\//, "").replace(/\/$/, "")}`;
}

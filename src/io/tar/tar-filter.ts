/** Filters the entries of a tar archive as it streams. */
import { rewriteArchive } from "./tar-entries.ts";

/**
 * Omits the entries for which `isWanted` returns false. It receives absolute paths without a
 * trailing slash.
 */
export function filterTar(
  archive: AsyncIterable<Uint8Array>,
  isWanted: (path: string) => boolean,
): AsyncIterable<Uint8Array> {
  return rewriteArchive(archive, (entry) => (isWanted(rootedPath(entry.path)) ? entry : null));
}

/** Converts an entry's name to an absolute path, so `./a/` becomes `/a`. */
export function rootedPath(name: string): string {
  return `/${name.replace(/^\.?\//, "").replace(/\/$/, "")}`;
}

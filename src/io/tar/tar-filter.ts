/** An archive without some of its entries, while it comes. */
import { changedArchive } from "./tar-entries.ts";

/** Leaves out the entries of which `isWanted` is false; it is given their paths from the root, without a slash at the end. */
export function tarWith(
  archive: AsyncIterable<Uint8Array>,
  isWanted: (path: string) => boolean,
): AsyncIterable<Uint8Array> {
  return changedArchive(archive, (entry) => (isWanted(rootedPath(entry.path)) ? entry : null));
}

/** The path of an entry, from the root: `./a/` is `/a`. */
export function rootedPath(name: string): string {
  return `/${name.replace(/^\.?\//, "").replace(/\/$/, "")}`;
}

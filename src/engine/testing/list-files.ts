/** A file system that consists of a list of paths. */
import type { ListDirectory } from "../volumes/database-files.ts";

/** A path that ends with a slash is an empty directory. */
export function listFiles(getPaths: () => readonly string[]): ListDirectory {
  return async (directory, entriesMax) => {
    const entries = new Map<string, boolean>();
    for (const path of getPaths().filter((one) => one.startsWith(`${directory}/`))) {
      const [name = "", ...rest] = path.slice(directory.length + 1).split("/");
      if (name !== "") entries.set(name, rest.length > 0);
    }
    return [...entries].slice(0, entriesMax).map(([name, isDirectory]) => ({ name, isDirectory }));
  };
}

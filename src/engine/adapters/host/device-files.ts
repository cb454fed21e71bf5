/** Reads the Container Device Interface (CDI) specs that vendors' tools write as JSON or YAML. */
import { readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { parse } from "yaml";
import { errorMessage } from "../../../lib/errors.ts";
import { cdiSpecDirectories } from "../../../model/defaults.ts";
import type { DeviceFile } from "../../oci/cdi.ts";

/** The maximum size of a spec. It is parsed on the event loop. */
const fileBytesMax: number = 512 * 1024;

/** Returns a function that reads all CDI specs. It parses only the files that have changed. */
export function createDeviceFileReader(
  directories: readonly string[] = cdiSpecDirectories,
): () => Promise<readonly DeviceFile[]> {
  let parsed = new Map<string, unknown>();
  return async () => {
    const files: DeviceFile[] = [];
    const current = new Map<string, unknown>();
    for (const directory of directories) {
      const names = await readdir(directory).catch(() => []);
      for (const name of names.filter((fileName) => /\.(json|ya?ml)$/.test(fileName)).toSorted()) {
        const path = join(directory, name);
        try {
          const text = await readSpec(path);
          const content: unknown =
            parsed.get(text) ?? (name.endsWith(".json") ? JSON.parse(text) : parse(text));
          current.set(text, content);
          files.push({ path, content });
        } catch (error) {
          files.push({ path, content: null, error: errorMessage(error).split("\n", 1)[0] ?? "" });
        }
      }
    }
    parsed = current;
    return files;
  };
}

async function readSpec(path: string): Promise<string> {
  const stats = await stat(path);
  if (!stats.isFile()) throw new Error("it is not a regular file");
  if (stats.size > fileBytesMax) throw new Error(`it is larger than ${fileBytesMax} bytes`);
  return await readFile(path, "utf8");
}

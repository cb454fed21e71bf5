/** Reads the Container Device Interface (CDI) specs that vendors' tools write as JSON or YAML. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { parse } from "yaml";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { cdiSpecDirectories } from "../../../model/defaults.ts";
import type { DeviceFile } from "../../oci/cdi.ts";

/**
 * Reads all CDI specs in the directories. Throws "invalid", naming the file, if one cannot be read.
 */
export async function deviceFiles(
  directories: readonly string[] = cdiSpecDirectories,
): Promise<readonly DeviceFile[]> {
  const files: DeviceFile[] = [];
  for (const directory of directories) {
    const names = await readdir(directory).catch(() => []);
    for (const name of names.filter((fileName) => /\.(json|ya?ml)$/.test(fileName)).toSorted()) {
      const path = join(directory, name);
      try {
        const text = await readFile(path, "utf8");
        files.push({ path, content: name.endsWith(".json") ? JSON.parse(text) : parse(text) });
      } catch (error) {
        const reason = errorMessage(error);
        throw failure("invalid", `reading the device description ${path}: ${reason}`, error);
      }
    }
  }
  return files;
}

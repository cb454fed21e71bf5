/** Descriptions of devices that tools of their vendors have written, as JSON or YAML (Container Device Interface). */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { parse } from "yaml";
import type { DeviceFile } from "../../engine/oci/cdi.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { cdiSpecDirectories } from "../../model/defaults.ts";

/** Throws invalid naming a file that cannot be read. */
export async function deviceFiles(
  places: readonly string[] = cdiSpecDirectories,
): Promise<readonly DeviceFile[]> {
  const files: DeviceFile[] = [];
  for (const directory of places) {
    const names = await readdir(directory).catch(() => []);
    for (const name of names.filter((one) => /\.(json|ya?ml)$/.test(one)).toSorted()) {
      const path = join(directory, name);
      try {
        const text = await readFile(path, "utf8");
        files.push({ path, content: name.endsWith(".json") ? JSON.parse(text) : parse(text) });
      } catch (error) {
        const why = errorMessage(error);
        throw failure("invalid", `reading the device description ${path}: ${why}`, error);
      }
    }
  }
  return files;
}

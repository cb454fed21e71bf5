/** Stores the records of plugin volumes in DATA_ROOT/plugins/volumes, and validates their mount points. */
import { createHash } from "node:crypto";
import { realpath, rm } from "node:fs/promises";
import { join } from "node:path";
import { readChecked, writeChecked } from "../../../io/files/checked-json.ts";
import { followWithin } from "../../../io/files/link-free-path.ts";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { unmountAllBelow } from "../../../io/files/mount.ts";
import { listDirectory } from "../../../io/files/own-files.ts";
import { removeTree } from "../../../io/files/remove-tree.ts";
import { failure } from "../../../lib/errors.ts";
import type { PluginVolumeRecord, PluginVolumeStore } from "../../plugins/plugin-host.ts";
import { fillVolume, imageMountName } from "../containers/volume-fill.ts";
import { volumeSubpath } from "../containers/volume-store.ts";
import { findDisconnected, resolvePath } from "./mount-probes.ts";

/** A volume must not be one of these directories, be inside one or contain one. */
const systemDirectories = ["/boot", "/etc", "/proc", "/sys", "/usr/bin", "/usr/lib", "/usr/sbin"];
/** A volume may be inside these directories, but must not be one of them. */
const sharedDirectories = ["/dev", "/home", "/root", "/run", "/var", "/var/lib"];

export function createPluginVolumeStore(
  dataRoot: string,
  execRoot: string,
  corePath: string,
): PluginVolumeStore {
  const root = join(dataRoot, "plugins", "volumes");
  // Plugins accept names that are not valid file names.
  const toFileName = (name: string) => createHash("sha256").update(name).digest("hex");
  const recordPath = (name: string) => join(root, `${toFileName(name)}.json`);
  return {
    async load() {
      const records: PluginVolumeRecord[] = [];
      for (const entry of await listDirectory(root)) {
        const path = join(root, entry);
        if (/^[0-9a-f]{64}\.json$/.test(entry)) {
          records.push((await readChecked(path)) as PluginVolumeRecord);
        } else if (imageMountName.test(entry)) {
          // A leftover that cannot be removed must not stop the daemon.
          await unmountAllBelow(path)
            .then(() => removeTree(path))
            .catch(() => {});
        }
      }
      return records;
    },
    async save(record) {
      await makeDirectories(root, 0o700);
      await writeChecked(recordPath(record.volume.name), record);
    },
    async remove(name) {
      await removeTree(join(root, toFileName(name)));
      await rm(recordPath(name), { force: true });
    },
    async resolveMountpoint(path, pluginRoot) {
      const resolved = await resolvePath(corePath, path);
      if (pluginRoot !== null) {
        if (contains(await realpath(pluginRoot), resolved)) return resolved;
        throw failure(
          "internal",
          `a mount point that links to "${resolved}", which is outside its propagated mount`,
        );
      }
      const reserved = [...systemDirectories, await realpath(dataRoot), await realpath(execRoot)];
      const isReserved =
        sharedDirectories.includes(resolved) ||
        reserved.some((other) => contains(other, resolved) || contains(resolved, other));
      if (!isReserved) return resolved;
      throw failure(
        "internal",
        `the mount point "${resolved}", which is outside its own directories: it belongs to the operating system or to Shoal`,
      );
    },
    resolveSubpath: volumeSubpath,
    async mayHaveContent(layers, path) {
      for (const layer of layers) {
        const { resolved, exists } = await followWithin(layer, path);
        // A symlink may point to a directory in another layer.
        if (exists || resolved !== join(layer, path)) return true;
      }
      return false;
    },
    populate: (name, request) => fillVolume(root, toFileName(name), request, { keepsHoles: false }),
    findDisconnected: (paths) => findDisconnected(corePath, paths),
  };
}

function contains(directory: string, path: string): boolean {
  return directory === "/" || `${path}/`.startsWith(`${directory}/`);
}

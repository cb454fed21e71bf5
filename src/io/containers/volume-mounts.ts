/**
 * Mounts the file systems that the volume options `type`, `device` and `o` describe. Mounts that an
 * operator created are left unchanged.
 */
import { lookup } from "node:dns/promises";
import { realpath, stat } from "node:fs/promises";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Volume } from "../../model/volume.ts";
import { type MountEntry, mountAt, mountFileSystem, unmountTree } from "../files/mount.ts";
import { pathExists } from "../files/own-files.ts";

export class VolumeMounts {
  /** The IDs of the mounts that this process created, keyed by volume name. */
  readonly #mountIds = new Map<string, string>();

  async mount({ name, options, mountpoint }: Volume): Promise<void> {
    const { type, device } = options;
    if (!type || !device || (await mountAt(mountpoint)) !== null) return;
    try {
      await mountFileSystem({
        type,
        source: device,
        target: mountpoint,
        options: await resolveServerAddress(options["o"] ?? "", type),
      });
    } catch (error) {
      throw failure(
        "invalid",
        `error while mounting volume '${mountpoint}': failed to mount local volume: mount ${device}:${mountpoint}: ${errorMessage(error)}`,
        error,
      );
    }
    this.#mountIds.set(name, (await mountAt(mountpoint))?.id ?? "");
  }

  /**
   * Unmounts the volume, but only if this process mounted it or the mount matches the volume's
   * options.
   */
  async unmount(volume: Volume): Promise<void> {
    const { name, options, mountpoint } = volume;
    if (!options["type"] || !options["device"] || !(await pathExists(mountpoint))) return;
    const mount = await mountAt(mountpoint);
    if (mount === null) return;
    if (mount.id !== this.#mountIds.get(name) && !(await matchesOptions(mount, volume))) return;
    await unmountTree(mount.point, "--lazy");
    this.#mountIds.delete(name);
  }
}

/**
 * Returns true if the mount matches the volume's options, as one created by an earlier run of the
 * daemon would.
 */
async function matchesOptions(mount: MountEntry, { options }: Volume): Promise<boolean> {
  const { type = "", device = "", o = "" } = options;
  if (o.split(",").some((option) => option === "bind" || option === "rbind")) {
    const [source, target] = await Promise.all(
      [device, mount.point].map((path) => stat(path).catch(() => null)),
    );
    return source != null && source.dev === target?.dev && source.ino === target.ino;
  }
  // The kernel lists `nfs` as `nfs4`, and a symlink in /dev/disk as the device that it points to.
  if (type !== "auto" && !mount.type.startsWith(type)) return false;
  const trimTrailingSlashes = (path: string) => path.replace(/(?<!\/)\/+$/, "");
  if (trimTrailingSlashes(mount.source) === trimTrailingSlashes(device)) return true;
  return mount.source === (await realpath(device).catch(() => null));
}

/** Replaces the name of a file server with its address, because the kernel does not resolve names (moby volume/local). */
async function resolveServerAddress(text: string, type: string): Promise<readonly string[]> {
  const options = text.split(",").filter((option) => option !== "");
  if (!/^(nfs|cifs)/.test(type)) return options;
  return await Promise.all(
    options.map(async (option) => {
      const name = /^addr=(.+)$/.exec(option)?.[1];
      return name === undefined ? option : `addr=${(await lookup(name)).address}`;
    }),
  );
}

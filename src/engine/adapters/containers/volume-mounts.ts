/**
 * Mounts the file systems that the volume options `type`, `device` and `o` describe. Mounts that an
 * operator created are left unchanged.
 */
import { lookup } from "node:dns/promises";
import {
  isProgramTimeout,
  type MountEntry,
  mountAt,
  mountFileSystem,
  unmountTree,
} from "../../../io/files/mount.ts";
import {
  nullUnlessBlocked,
  realpath,
  requireResponsive,
  stat,
} from "../../../io/user-paths/user-paths.ts";
import { errorMessage, failure, type ShoalError } from "../../../lib/errors.ts";
import type { Volume } from "../../../model/volume.ts";

/**
 * After a mount has timed out, further attempts fail at once for this long. Otherwise each container
 * that has queued for the volume would wait for a timeout of its own.
 */
const retryDelayMs = 2_000;

export class VolumeMounts {
  /** The IDs of the mounts that this process created, keyed by volume name. */
  readonly #mountIds = new Map<string, string>();
  /** The errors of the mounts that have just timed out, keyed by volume name. */
  readonly #timeouts = new Map<string, ShoalError>();

  async mount({ name, options, mountpoint }: Volume): Promise<void> {
    const { type, device } = options;
    if (!type || !device || (await mountAt(mountpoint)) !== null) return;
    const recentTimeout = this.#timeouts.get(name);
    if (recentTimeout !== undefined) throw recentTimeout;
    if (device.startsWith("/") && !device.startsWith("//")) await requireResponsive(device);
    try {
      await mountFileSystem({
        type,
        source: device,
        target: mountpoint,
        options: await resolveServerAddress(options["o"] ?? "", type),
      });
    } catch (error) {
      if (isProgramTimeout(error)) {
        const timeout = failure(
          "unavailable",
          `waiting for volume ${name}: the ${type} file system ${device} is not responding; restore its server or device`,
        );
        this.#timeouts.set(name, timeout);
        setTimeout(() => this.#timeouts.delete(name), retryDelayMs).unref();
        throw timeout;
      }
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
    if (!options["type"] || !options["device"]) return;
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
      [device, mount.point].map((path) => stat(path).catch(nullUnlessBlocked)),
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

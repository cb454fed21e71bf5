/** Sends the Mount and Unmount requests of plugin volumes, so that every mount is eventually released. */
import { randomBytes } from "node:crypto";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import type { PluginVolumeStore } from "../plugins/plugin-host.ts";
import { PluginRefusal, PluginUnreachable } from "../plugins/volume-driver.ts";
import type { VolumeDrivers } from "../plugins/volume-drivers.ts";
import type { PluginVolumeCatalog } from "./plugin-volume-catalog.ts";

export interface PluginMountsOptions {
  readonly catalog: PluginVolumeCatalog;
  readonly drivers: VolumeDrivers;
  readonly store: PluginVolumeStore;
  readonly locks: KeyedQueue;
  readonly log: Log;
}

/** A holder is the ID of a container, or a random ID for a copy operation. */
export class PluginMounts {
  readonly #options: PluginMountsOptions;
  /** The host paths of the mounts that this process has made and not released, keyed by mount ID. */
  readonly #paths = new Map<string, string>();
  /** The IDs of the mounts that are no longer needed and still require an Unmount request. */
  readonly #released = new Set<string>();
  /** The volumes for which a retry of the Unmount requests is queued or in flight. */
  readonly #retrying = new Set<string>();

  constructor(options: PluginMountsOptions) {
    this.#options = options;
  }

  /** Mounts a recorded volume once per holder, and returns its host path. Requires the volume's lock. */
  async mount(name: string, holder: string): Promise<string> {
    const { catalog, drivers, store } = this.#options;
    for (const mount of this.#getRecord(name).mounts) {
      if (mount.holder !== holder) continue;
      const path = this.#paths.get(mount.id);
      if (path !== undefined) return path;
      this.#released.add(mount.id);
    }
    const driver = await drivers.find(this.#getRecord(name).volume.driver);
    await this.unmountReleased(name);
    const id = randomBytes(32).toString("hex");
    const { volume, mounts } = this.#getRecord(name);
    const record = { volume, mounts: [...mounts, { id, holder }] };
    await catalog.save(record);
    try {
      const mountpoint = await driver.mount(name, id);
      const path = await store.resolveMountpoint(mountpoint, driver.mountRoot).catch((error) => {
        const reason = errorMessage(error);
        throw failure("internal", `volume plugin ${driver.name} returned ${reason}`, error);
      });
      if (mountpoint !== volume.mountpoint) {
        await catalog.save({ ...record, volume: { ...volume, mountpoint } });
      }
      this.#paths.set(id, path);
      return path;
    } catch (error) {
      const isUnmounted = error instanceof PluginRefusal || error instanceof PluginUnreachable;
      if (isUnmounted) await catalog.save({ volume, mounts });
      else this.#released.add(id);
      this.retryUnmounts();
      throw error;
    }
  }

  /** Marks the holder's mounts of a volume as released. Returns false if it had none. */
  release(name: string, holder: string): boolean {
    const held = (this.#options.catalog.getRecord(name)?.mounts ?? []).filter(
      (mount) => mount.holder === holder && !this.#released.has(mount.id),
    );
    for (const { id } of held) {
      this.#paths.delete(id);
      this.#released.add(id);
    }
    return held.length > 0;
  }

  /**
   * Sends the Unmount requests for the released mounts of a volume. If the plugin does not respond,
   * they stay recorded for a retry. Requires the volume's lock.
   */
  async unmountReleased(name: string): Promise<void> {
    const { catalog, drivers, log } = this.#options;
    for (const { id } of catalog.getRecord(name)?.mounts ?? []) {
      if (!this.#released.has(id)) continue;
      const { volume, mounts } = this.#getRecord(name);
      try {
        await (await drivers.find(volume.driver, 0)).unmount(name, id);
      } catch (error) {
        if (!(error instanceof PluginRefusal)) return;
        // A plugin that has restarted no longer knows the ID, so a retry would never succeed.
        log.warn({ volume: name, error: error.message }, "a plugin refused to unmount a volume");
      }
      await catalog.save({ volume, mounts: mounts.filter((mount) => mount.id !== id) });
      this.#released.delete(id);
      this.#paths.delete(id);
    }
  }

  /** Sends all outstanding Unmount requests in the background. */
  retryUnmounts(): void {
    const { catalog, locks, log } = this.#options;
    for (const { volume, mounts } of catalog.records()) {
      const { name } = volume;
      if (this.#retrying.has(name) || !mounts.some(({ id }) => this.#released.has(id))) continue;
      this.#retrying.add(name);
      locks
        .run(name, () => this.unmountReleased(name))
        .catch((error: unknown) =>
          log.warn({ volume: name, error: errorMessage(error) }, "unmounting a volume failed"),
        )
        .finally(() => this.#retrying.delete(name));
    }
  }

  #getRecord(name: string) {
    const record = this.#options.catalog.getRecord(name);
    if (record === undefined) throw failure("not-found", `get ${name}: no such volume`);
    return record;
  }
}

/**
 * Detects containers whose plugin volume is a disconnected FUSE mount. Such a mount never recovers,
 * even after the plugin has restarted.
 */
import type { Container } from "../../model/container.ts";
import type { PluginVolumeStore } from "./plugin-host.ts";

export interface MountWatchOptions {
  readonly store: Pick<PluginVolumeStore, "findDisconnected">;
  /** Returns the containers, with the driver set in their mounts of plugin volumes. */
  readonly containers: () => readonly Container[];
  /** Stops a task's container, so that the task fails with this reason. */
  readonly failTask: (containerId: string, reason: string) => void;
}

interface WatchedMount {
  readonly container: Container;
  readonly volume: string;
  /** The mount's path as seen through /proc, which is unaffected by later mounts on the host. */
  readonly path: string;
}

export class MountWatch {
  readonly #options: MountWatchOptions;
  /** The drivers whose check is in flight. A hung file system delays only its own driver's checks. */
  readonly #checking = new Set<string>();
  /** The mounts that were disconnected at the last check, keyed by driver. */
  readonly #disconnected = new Map<string, readonly WatchedMount[]>();

  constructor(options: MountWatchOptions) {
    this.#options = options;
  }

  async check(): Promise<void> {
    const mountsByDriver = new Map<string, WatchedMount[]>();
    for (const container of this.#options.containers()) {
      if (container.state !== "running") continue;
      for (const { driver, source, target } of container.mounts) {
        if (driver === undefined) continue;
        const mounts = mountsByDriver.get(driver) ?? [];
        mounts.push({
          container,
          volume: source ?? "",
          path: `/proc/${container.pid}/root${target}`,
        });
        mountsByDriver.set(driver, mounts);
      }
    }
    for (const driver of this.#disconnected.keys()) {
      if (!mountsByDriver.has(driver)) this.#disconnected.delete(driver);
    }
    await Promise.all(
      [...mountsByDriver].map(([driver, mounts]) => this.#checkDriver(driver, mounts)),
    );
  }

  /** Returns the `docker info` warnings for standalone containers, which are never stopped. */
  warnings(): readonly string[] {
    return [...this.#disconnected].flatMap(([driver, mounts]) =>
      mounts
        .filter(({ container }) => container.host !== undefined)
        .map(
          ({ container, volume }) =>
            `WARNING: container ${container.name}: ${formatReason(volume, driver)}. Restart the container.`,
        ),
    );
  }

  async #checkDriver(driver: string, mounts: readonly WatchedMount[]): Promise<void> {
    if (this.#checking.has(driver)) return;
    this.#checking.add(driver);
    try {
      const paths = new Set(
        await this.#options.store.findDisconnected(mounts.map(({ path }) => path)),
      );
      const previous = new Set(this.#disconnected.get(driver)?.map(({ path }) => path));
      const disconnected = mounts.filter(({ path }) => paths.has(path));
      this.#disconnected.set(driver, disconnected);
      // Require two consecutive failures, because network file systems report a brief outage with
      // the same error.
      for (const { container, volume, path } of disconnected) {
        if (container.host !== undefined || !previous.has(path)) continue;
        this.#options.failTask(container.id, formatReason(volume, driver));
      }
    } finally {
      this.#checking.delete(driver);
    }
  }
}

function formatReason(volume: string, driver: string): string {
  return `volume ${volume} is disconnected, because volume plugin ${driver} has exited or restarted`;
}

/**
 * The volume operations for volumes that plugins provide. `Volumes` delegates to this class, and
 * both use the same locks, so that a name never belongs to two drivers.
 */
import { randomBytes } from "node:crypto";
import type { Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import {
  anonymousLabel,
  isMissingPlugin,
  type VolumeSpec,
  volumeSpecForMount,
} from "../../model/volume.ts";
import { isLocalDriver, matchesDriver } from "../../model/volume-driver.ts";
import type { EventLog } from "../event-log.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import { releaseWaitMs, taskMountWaitMs } from "../plugins/limits.ts";
import type { PluginVolume, PluginVolumeStore } from "../plugins/plugin-host.ts";
import { PluginRefusal } from "../plugins/volume-driver.ts";
import type { VolumeDrivers } from "../plugins/volume-drivers.ts";
import { waitAtMost } from "../plugins/wait-at-most.ts";
import { PluginMounts } from "./plugin-mounts.ts";
import { nameConflict, PluginVolumeCatalog, withContext } from "./plugin-volume-catalog.ts";
import type { PopulateRequest } from "./volume-store.ts";

export interface PluginVolumesOptions {
  readonly drivers: VolumeDrivers;
  readonly store: PluginVolumeStore;
  readonly locks: KeyedQueue;
  readonly isLocalVolume: (name: string) => boolean;
  readonly containers: () => readonly Container[];
  readonly events: EventLog;
  readonly clock: Clock;
  readonly log: Log;
}

export class PluginVolumes {
  readonly catalog: PluginVolumeCatalog;
  readonly #options: PluginVolumesOptions;
  readonly #mounts: PluginMounts;
  /** The mount operations that tasks are waiting for, keyed by container ID and then by target. */
  readonly #taskMounts = new Map<string, Map<string, Promise<string>>>();
  /** The holders that had mounts when the daemon started, and have not mounted anything since. */
  readonly #restoredHolders = new Set<string>();
  /** It is false while the daemon starts, which must not wait for any plugin. */
  #hasStarted = false;

  constructor(options: PluginVolumesOptions) {
    this.#options = options;
    const publish = (action: string, volume: PluginVolume) => this.#publish(action, volume, {});
    this.catalog = new PluginVolumeCatalog({ ...options, publish });
    this.#mounts = new PluginMounts({ ...options, catalog: this.catalog });
  }

  async open(): Promise<void> {
    await this.catalog.load();
    for (const { mounts } of this.catalog.records()) {
      for (const { holder } of mounts) this.#restoredHolders.add(holder);
    }
  }

  /** Releases the mounts that a crash has left. Call it after the containers have been reconciled. */
  start(): void {
    this.#hasStarted = true;
    for (const { id, state, host } of this.#options.containers()) {
      const isActive = state === "running" || (state === "created" && host === undefined);
      if (isActive) this.#restoredHolders.delete(id);
    }
    for (const { volume, mounts } of this.catalog.records()) {
      for (const { holder } of mounts) {
        if (this.#restoredHolders.has(holder)) this.#mounts.release(volume.name, holder);
      }
    }
    this.#restoredHolders.clear();
    this.retryUnmounts();
  }

  retryUnmounts(): void {
    this.#mounts.retryUnmounts();
  }

  /**
   * Returns true if a plugin is responsible for a request with this driver and volume name. Without
   * a driver, the plugins are searched for the name, unless it was generated.
   */
  async handles(driver: string, name: string, isGenerated: boolean): Promise<boolean> {
    const known = this.catalog.findKnown(name);
    if (known !== undefined && !matchesDriver(known.driver, driver)) {
      await this.#forgetIfDeleted(known);
    }
    // Refuse before taking the name's lock, which a request to a hung plugin may hold.
    if (driver !== "" && isLocalDriver(driver)) this.requireUnusedName(name);
    if (driver !== "") return !isLocalDriver(driver);
    if (isGenerated) return this.catalog.findKnown(name) !== undefined;
    return (await this.catalog.search(name)) !== undefined;
  }

  async handlesMount({ source, volume, isAnonymous }: MountPoint): Promise<boolean> {
    const driver = volume?.driver?.name ?? "";
    // A volume that a container refers to is never handed over to another driver.
    if (this.catalog.getRecord(source ?? "") !== undefined && driver === "") return true;
    return await this.handles(driver, source ?? "", isAnonymous);
  }

  /** Throws if a local volume with this name would hide the volume of a plugin. */
  requireUnusedName(name: string): void {
    const known = this.catalog.findKnown(name);
    if (known !== undefined) throw nameConflict(name, known.driver);
  }

  create(driver: string, spec: VolumeSpec): Promise<PluginVolume> {
    return this.#options.locks.run(spec.name, () => this.catalog.ensure(driver, spec, null));
  }

  /** Removes a volume. With `force`, the record is removed even if the plugin cannot be reached. */
  async remove(volume: PluginVolume, force: boolean): Promise<void> {
    const { name } = volume;
    await this.#options.locks.run(name, async () => {
      const ids = this.#containersUsing(name).map(({ id }) => id);
      if (ids.length > 0) {
        throw failure("conflict", `remove ${name}: volume is in use - [${ids.join(", ")}]`);
      }
      await this.#delete(volume, force);
    });
  }

  /** Creates the volume for a new container. It is mounted only if the image has files to copy. */
  async prepare(containerId: string, mount: MountPoint, layers: readonly string[]): Promise<void> {
    const { locks, store } = this.#options;
    const name = mount.source ?? "";
    await locks.run(name, async () => {
      await this.#ensureForMount(containerId, mount);
      if (mount.volume?.noCopy || !(await store.mayHaveContent(layers, mount.target))) return;
      try {
        const mountpoint = await this.#mount(name, containerId);
        // A missing subpath fails the start rather than the creation, as for a local volume.
        const directory = await this.#resolveSubpath(mountpoint, mount).catch(() => null);
        if (directory === null) return;
        await store.populate(name, { directory, layers, path: mount.target, copyMode: "empty" });
      } finally {
        this.#mounts.release(name, containerId);
        await this.#mounts.unmountReleased(name);
      }
    });
  }

  /**
   * Mounts a volume for a starting container, and returns the path to bind. For a task, a slow
   * mount continues in the background and this method throws "unavailable", so that the task
   * reports the reason and calls it again.
   */
  async attach(
    { id, host }: Pick<Container, "id" | "host">,
    mount: MountPoint,
    layers: readonly string[],
  ): Promise<string> {
    if (host !== undefined) {
      // A restart policy retries "unavailable", and the plugin may appear later after a reboot.
      return await this.#attach(id, mount, layers, "interrupted").catch(
        rethrowWithCode("not-found", "unavailable", isMissingPlugin),
      );
    }
    const operations = this.#taskMounts.get(id) ?? new Map<string, Promise<string>>();
    // A retry only polls, so that it does not occupy one of the node's slots for starting tasks.
    const waitMs = operations.has(mount.target) ? 0 : taskMountWaitMs;
    const operation =
      operations.get(mount.target) ??
      // The task fails if the plugin is down, so that it can be replaced on another node.
      this.#attach(id, mount, layers, "empty").catch(rethrowWithCode("unavailable", "internal"));
    this.#taskMounts.set(id, operations.set(mount.target, operation));
    const path = await waitAtMost(this.#options.clock, waitMs, operation);
    if (path !== undefined) return path;
    const name = mount.source ?? "";
    const driver = this.catalog.findKnown(name)?.driver ?? mount.volume?.driver?.name;
    throw failure("unavailable", `waiting for volume plugin ${driver} to mount volume ${name}`);
  }

  /** Mounts the plugin volumes of a stopped container, and returns a function that releases them. */
  async mountForCopy(container: Container): Promise<() => Promise<void>> {
    const holder = randomBytes(32).toString("hex");
    const names = this.volumeNames(container);
    const release = () => this.#release(names, holder, async () => {});
    try {
      for (const name of names)
        await this.#options.locks.run(name, () => this.#mount(name, holder));
    } catch (error) {
      await release();
      throw error;
    }
    return release;
  }

  /** Unmounts the plugin volumes of a container that has exited. */
  async releaseAfterExit(container: Container): Promise<void> {
    await this.#release(this.volumeNames(container), container.id, async () => {});
  }

  /** Unmounts the plugin volumes of a container that is being removed, and removes its anonymous ones. */
  async detach(container: Container, keepsAnonymous: boolean): Promise<void> {
    await this.#release(this.volumeNames(container), container.id, async (name) => {
      const record = this.catalog.getRecord(name);
      if (record?.volume.containerId !== container.id) return;
      const nextOwner = this.#containersUsing(name).find(({ id }) => id !== container.id);
      if (nextOwner === undefined && !keepsAnonymous)
        return await this.#delete(record.volume, false);
      const containerId = keepsAnonymous ? null : (nextOwner?.id ?? null);
      await this.catalog.save({ ...record, volume: { ...record.volume, containerId } });
    });
  }

  /** Sets the driver and the current host path in the container's mounts of plugin volumes. */
  describeMounts(container: Container): Container {
    if (this.volumeNames(container).length === 0) return container;
    const mounts = container.mounts.map((mount) => {
      const record = mount.kind === "volume" && this.catalog.getRecord(mount.source ?? "");
      if (!record) return mount;
      return { ...mount, driver: record.volume.driver, hostPath: record.volume.mountpoint };
    });
    return { ...container, mounts };
  }

  #attach(
    containerId: string,
    mount: MountPoint,
    layers: readonly string[],
    copyMode: PopulateRequest["copyMode"],
  ): Promise<string> {
    const { locks, store } = this.#options;
    const name = mount.source ?? "";
    return locks.run(name, async () => {
      // The volume of a standalone container was created together with the container.
      const recorded = copyMode === "empty" ? undefined : this.catalog.getRecord(name)?.volume;
      const volume = recorded ?? (await this.#ensureForMount(containerId, mount));
      const directory = await this.#resolveSubpath(await this.#mount(name, containerId), mount);
      await store.populate(name, {
        directory,
        layers,
        path: mount.target,
        copyMode: mount.volume?.noCopy ? "never" : copyMode,
      });
      this.#publish("mount", volume, {
        container: containerId,
        destination: mount.target,
        propagation: "",
        "read/write": String(!mount.readOnly),
      });
      return directory;
    });
  }

  #mount(name: string, holder: string): Promise<string> {
    this.#restoredHolders.delete(holder);
    return withContext(`error while mounting volume '${name}'`, () =>
      this.#mounts.mount(name, holder),
    );
  }

  async #resolveSubpath(mountpoint: string, { volume }: MountPoint): Promise<string> {
    if (!volume?.subpath) return mountpoint;
    return await this.#options.store.resolveSubpath(mountpoint, volume.subpath);
  }

  #ensureForMount(containerId: string, mount: MountPoint): Promise<PluginVolume> {
    const { driver, spec } = volumeSpecForMount(mount.source ?? "", mount.volume);
    const labels = mount.isAnonymous ? { ...spec.labels, [anonymousLabel]: "" } : spec.labels;
    return this.catalog.ensure(driver, { ...spec, labels }, mount.isAnonymous ? containerId : null);
  }

  /** Unmounts the holder's volumes, and then calls `finish` with each volume's lock held. */
  async #release(
    names: readonly string[],
    holder: string,
    finish: (name: string) => Promise<void>,
  ): Promise<void> {
    const { locks, clock, log } = this.#options;
    if (names.length === 0) return;
    this.#taskMounts.delete(holder);
    const releases = names.map((name) =>
      locks
        .run(name, async () => {
          const volume = this.catalog.getRecord(name)?.volume;
          if (volume === undefined) return;
          const wasMounted = this.#mounts.release(name, holder);
          await this.#mounts.unmountReleased(name);
          if (wasMounted) this.#publish("unmount", volume, { container: holder });
          await finish(name);
        })
        .catch((error: unknown) =>
          log.warn({ volume: name, error: errorMessage(error) }, "releasing a volume failed"),
        ),
    );
    if (this.#hasStarted) await waitAtMost(clock, releaseWaitMs, Promise.all(releases));
  }

  async #delete(volume: PluginVolume, force: boolean): Promise<void> {
    const { name } = volume;
    await withContext(`remove ${name}`, async () => {
      try {
        const driver = await this.#options.drivers.find(volume.driver, 0);
        await this.#mounts.unmountReleased(name);
        await driver.remove(name);
      } catch (error) {
        const mayForget =
          error instanceof PluginRefusal ? await this.catalog.isDeleted(volume) : force;
        if (mayForget) return;
        // Clients interpret "not-found" as a volume that is already gone.
        rethrowWithCode("not-found", "unavailable")(error);
      }
    });
    await this.catalog.forget(name);
    this.#publish("destroy", volume, {});
  }

  /** Frees the name of an unused volume that was deleted in its plugin without this node. */
  async #forgetIfDeleted(volume: PluginVolume): Promise<void> {
    const { name } = volume;
    if (!(await this.catalog.isDeleted(volume))) return;
    await this.#options.locks.run(name, async () => {
      if (this.#containersUsing(name).length === 0) await this.catalog.forget(name);
    });
  }

  /** Returns the container's volumes that have a record or are being created by a plugin. */
  volumeNames({ mounts }: Container): readonly string[] {
    const names = mounts.flatMap(({ kind, source, volume }) => {
      if (kind !== "volume" || source === null) return [];
      const namesPlugin = !isLocalDriver(volume?.driver?.name ?? "");
      return namesPlugin || this.catalog.getRecord(source) !== undefined ? [source] : [];
    });
    return [...new Set(names)];
  }

  #containersUsing(name: string): readonly Container[] {
    return this.#options
      .containers()
      .filter(({ mounts }) =>
        mounts.some(({ kind, source }) => kind === "volume" && source === name),
      );
  }

  #publish(action: string, volume: PluginVolume, extra: Readonly<Record<string, string>>): void {
    this.#options.events.publish({
      type: "volume",
      action,
      actorId: volume.name,
      attributes: { driver: volume.driver, ...extra },
      scope: "local",
    });
  }
}

/** Returns an error handler that replaces the code `from` with `to` in the errors that it applies to. */
function rethrowWithCode(
  from: ShoalError["code"],
  to: ShoalError["code"],
  applies: (error: unknown) => boolean = () => true,
): (error: unknown) => never {
  return (error) => {
    const matches = error instanceof ShoalError && error.code === from && applies(error);
    throw matches ? failure(to, error.message, error) : error;
  };
}

/**
 * Manages the volumes of one node. A volume is created on demand, stays mounted while a container
 * uses it, and is kept until it is removed.
 */

import { randomBytes } from "node:crypto";
import { getStack } from "../../features/access/model/user.ts";
import { command, say } from "../../lib/advice.ts";
import type { Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container, MountPoint, TaskVolumeUse } from "../../model/container.ts";
import {
  anonymousLabel,
  requireLocalDriver,
  type Volume,
  type VolumeSpec,
  validateMountedVolume,
  validateVolume,
  volumeSpecForMount,
} from "../../model/volume.ts";
import { refuseCopySource, validateManagedVolume } from "../../model/volume-declarations.ts";
import { isLocalDriver } from "../../model/volume-driver.ts";
import type { EventLog } from "../event-log.ts";
import { KeyedQueue } from "../keyed-queue.ts";
import { waitAtMost } from "../plugins/wait-at-most.ts";
import { VolumeAdmission } from "./admission.ts";
import { PluginVolumes, type PluginVolumesOptions } from "./plugin-volumes.ts";
import { VolumeProtection } from "./protection.ts";
import type { PopulateRequest, VolumeStore } from "./volume-store.ts";

/**
 * Identifies what keeps a volume mounted: the ID of a starting or running container, or a token for
 * a copy operation.
 */
type Holder = string | symbol;

/** How long the exit or removal of a container waits for a volume with a device of its own. */
const deviceReleaseWaitMs = 2_000;

/** `change` means that an operation of `withLock` has added a volume or renamed it away. */
type VolumeListener = (action: "create" | "remove" | "change", volume: Volume) => void;

export interface VolumesOptions {
  readonly store: VolumeStore;
  /** If absent, only the local driver is available. */
  readonly plugins?: Pick<PluginVolumesOptions, "drivers" | "store"> | undefined;
  /** Returns all containers. A volume cannot be removed while any of them refers to it. */
  readonly containers: () => readonly Container[];
  readonly events: EventLog;
  readonly clock: Clock;
  readonly log: Log;
}

export class Volumes {
  /** The entries in the volumes directory that were not volumes when `open` ran. */
  foreignPaths: readonly string[] = [];
  /** The volumes of plugins. `list`, `get`, `prune` and `diskUsage` cover only local volumes. */
  readonly plugins: PluginVolumes | undefined;
  readonly admission: VolumeAdmission;
  readonly protection: VolumeProtection = new VolumeProtection();
  readonly getMountpoint = (name: string): string => this.#options.store.getMountpoint(name);
  readonly #options: VolumesOptions;
  readonly #volumes = new Map<string, Volume>();
  /**
   * The locks for each volume name. They ensure that a volume is populated only once when two
   * containers start concurrently.
   */
  readonly #volumeLocks = new KeyedQueue();
  /** The holders of each volume, keyed by name. A volume stays mounted while it has a holder. */
  readonly #holders = new Map<string, Set<Holder>>();
  readonly #listeners = new Set<VolumeListener>();

  constructor(options: VolumesOptions) {
    this.#options = options;
    this.admission = new VolumeAdmission({
      containers: options.containers,
      findVolume: (name) =>
        this.#volumes.get(name) ?? this.plugins?.catalog.getRecord(name)?.volume,
      listDirectory: (path, entriesMax) => options.store.listDirectory(path, entriesMax),
      now: () => options.clock.now(),
    });
    this.plugins =
      options.plugins &&
      new PluginVolumes({
        ...options,
        ...options.plugins,
        locks: this.#volumeLocks,
        isLocalVolume: (name) => this.#volumes.has(name),
      });
  }

  /** Loads the volumes. Call it after all containers have been loaded. */
  async open(): Promise<void> {
    const { volumes, foreign } = await this.#options.store.load();
    for (const volume of volumes) {
      // An anonymous volume whose container is missing may have been restored from a backup. Keep
      // it until it is removed or pruned.
      const containerId = this.#containersUsing(volume.name).length > 0 ? volume.containerId : null;
      this.#volumes.set(volume.name, { ...volume, containerId });
    }
    this.foreignPaths = foreign;
    this.admission.open();
    await this.plugins?.open();
  }

  list(): readonly Volume[] {
    return [...this.#volumes.values()];
  }

  find(name: string): Volume | undefined {
    return this.#volumes.get(name);
  }

  get(name: string): Volume {
    const volume = this.#volumes.get(name);
    if (volume === undefined) throw failure("not-found", `get ${name}: no such volume`);
    return volume;
  }

  /** Like `get`, but also finds the volumes of plugins. */
  async inspect(name: string): Promise<Volume> {
    const volume = await this.plugins?.catalog.search(name);
    return (volume && (await this.plugins?.catalog.inspect(volume))) ?? this.get(name);
  }

  /** Sets the driver and the current host path in the container's mounts of plugin volumes. */
  describeMounts(container: Container): Container {
    return this.plugins?.describeMounts(container) ?? container;
  }

  /**
   * Creates the volume, or returns the existing one with that name. An empty name is replaced with
   * a random one.
   */
  async create(driver: string, spec: VolumeSpec): Promise<Volume> {
    const namedSpec =
      spec.name === ""
        ? {
            ...spec,
            name: randomBytes(32).toString("hex"),
            labels: { ...spec.labels, [anonymousLabel]: "" },
          }
        : spec;
    validateVolume(driver, namedSpec);
    validateManagedVolume(namedSpec.labels, driver, namedSpec.options);
    refuseCopySource(namedSpec.labels);
    if (this.plugins && (await this.plugins.handles(driver, namedSpec.name, spec.name === ""))) {
      return await this.plugins.create(driver, namedSpec);
    }
    requireLocalDriver(driver, namedSpec.name);
    return await this.#volumeLocks.run(namedSpec.name, () => this.#getOrCreate(namedSpec, null));
  }

  async remove(name: string, force: boolean): Promise<void> {
    const pluginVolume = await this.plugins?.catalog.search(name);
    if (pluginVolume !== undefined) return await this.plugins?.remove(pluginVolume, force);
    if (force && !this.#volumes.has(name)) return;
    await this.#volumeLocks.run(name, async () => {
      const volume = this.get(name);
      const users = this.#containersUsing(name);
      if (users.length > 0) {
        const ids = users.map(({ id }) => id).join(", ");
        throw failure("conflict", `remove ${name}: volume is in use - [${ids}]`);
      }
      refuseIfSealed(volume);
      if (!force)
        await this.protection.refuseRemoval(volume, () => this.#options.store.hasOwnData(volume));
      await this.#delete(volume);
    });
  }

  /** Calls `listener` when a volume is created or removed. Returns a function that unsubscribes. */
  onChange(listener: VolumeListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * Runs an operation that changes a local volume on the disk, while no container can attach it. The
   * operation receives the volume and the containers that may be using it.
   */
  withLock<T>(
    name: string,
    operation: (volume: Volume | undefined, users: readonly Container[]) => Promise<T>,
  ): Promise<T> {
    const reload = async () => {
      const volume = await this.#options.store.read(name);
      const known = this.#volumes.get(name);
      if (volume === null) this.#volumes.delete(name);
      else this.#volumes.set(name, volume);
      const changed = volume === null ? known : known === undefined ? volume : undefined;
      if (changed !== undefined)
        for (const listener of this.#listeners) listener("change", changed);
    };
    return this.#volumeLocks.run(name, async () => {
      this.plugins?.requireUnusedName(name);
      await reload();
      const holders = [...(this.#holders.get(name) ?? [])];
      // A task's container stays a holder after it has exited. A symbol is a `docker cp` in progress.
      const users = this.#containersUsing(name).filter(
        ({ id, state, host }) =>
          state === "running" ||
          holders.some((holder) => typeof holder === "symbol") ||
          (holders.includes(id) && (host !== undefined || state === "created")),
      );
      try {
        return await operation(this.#volumes.get(name), users);
      } finally {
        await reload();
      }
    });
  }

  /**
   * Removes the volumes in `names` that no container uses. Returns their names and the space
   * reclaimed.
   */
  async prune(
    names: readonly string[],
  ): Promise<{ readonly removed: readonly string[]; readonly bytes: number }> {
    const removed: string[] = [];
    let diskUsage = 0;
    for (const name of names) {
      await this.#volumeLocks.run(name, async () => {
        const volume = this.#volumes.get(name);
        if (volume === undefined || this.#containersUsing(name).length > 0) return;
        if (!this.protection.isPrunable(volume)) return;
        const size = await this.#options.store.diskUsage(volume);
        try {
          await this.#delete(volume);
        } catch (error) {
          if (!(error instanceof ShoalError && error.code === "conflict")) throw error;
          return this.#options.log.warn(
            { volume: name, error: error.message },
            "skipped pruning a volume",
          );
        }
        diskUsage += Math.max(size, 0);
        removed.push(name);
      });
    }
    return { removed, bytes: diskUsage };
  }

  diskUsage(volume: Volume): Promise<number> {
    return this.#options.store.diskUsage(volume);
  }

  /** Creates the volume for a new container's mount, and populates it from the image's `layers`. */
  async prepare(containerId: string, mount: MountPoint, layers: readonly string[]): Promise<void> {
    if (this.plugins && (await this.plugins.handlesMount(mount))) {
      return await this.plugins.prepare(containerId, mount, layers);
    }
    await this.#volumeLocks.run(mount.source ?? "", async () => {
      const volume = await this.#getOrCreateForMount(containerId, mount);
      if (mount.volume?.noCopy) return;
      const { store } = this.#options;
      const { subpath = "" } = mount.volume ?? {};
      try {
        await store.mount(volume);
        // A missing subpath fails the start rather than the creation, because another container may
        // create it in between.
        const found =
          subpath === "" || (await store.resolveSubpath(volume, subpath).catch(() => null));
        if (found !== null) await this.#mountAndPopulate(volume, mount, layers, "empty");
      } finally {
        await this.#unmountIfUnused(volume, null);
      }
    });
  }

  /** Describes what `attach` waits for, as the end of a sentence. */
  describeWait({ source, volume }: MountPoint): string {
    const name = source ?? "";
    const driver = this.plugins?.catalog.findKnown(name)?.driver ?? volume?.driver?.name ?? "";
    return isLocalDriver(driver)
      ? `volume ${name} to be mounted and populated`
      : `volume plugin ${driver} to mount volume ${name}`;
  }

  /**
   * Mounts a volume for a starting container, and returns the path to bind. A task's volume is also
   * created and populated here. `prepare` runs before that, while no other container can attach it.
   */
  async attach(
    container: Pick<Container, "id" | "host" | "volumeUse">,
    mount: MountPoint,
    layers: readonly string[],
    prepare?: (volume: Volume) => Promise<void>,
  ): Promise<string> {
    if (this.plugins && (await this.plugins.handlesMount(mount))) {
      return await this.plugins.attach(container, mount, layers);
    }
    const name = mount.source ?? "";
    const path = await this.#volumeLocks.run(name, async () => {
      const volume = await this.#getOrCreateForMount(container.id, mount, container.volumeUse);
      this.#getHolders(name).add(container.id);
      await prepare?.(volume);
      const copyMode = container.host === undefined ? "empty" : "interrupted";
      return await this.#mountAndPopulate(volume, mount, layers, copyMode);
    });
    this.#publish("mount", name, {
      container: container.id,
      destination: mount.target,
      propagation: "",
      "read/write": String(!mount.readOnly),
    });
    return path;
  }

  hasShiftedOwners(volume: Volume): Promise<boolean> {
    return this.#options.store.hasShiftedOwners(volume);
  }

  /**
   * Mounts the volumes of a stopped container and returns a function that releases them. Throws if
   * a volume cannot be mounted.
   */
  async mountForCopy(container: Container): Promise<() => Promise<void>> {
    const holder = Symbol("copy");
    const releasePluginVolumes = await this.plugins?.mountForCopy(container);
    const release = async () => {
      await releasePluginVolumes?.();
      await this.#forEachVolume(container, (volume) => this.#unmountIfUnused(volume, holder));
    };
    for (const { kind, source } of container.mounts) {
      const volume = kind === "volume" ? this.#volumes.get(source ?? "") : undefined;
      if (volume === undefined) continue;
      this.#getHolders(volume.name).add(holder);
      try {
        await this.#volumeLocks.run(volume.name, () => {
          refuseIfSealed(this.#volumes.get(volume.name));
          return this.#options.store.mount(volume);
        });
      } catch (error) {
        await release();
        throw error;
      }
    }
    return release;
  }

  /**
   * Releases the volumes of a container that has exited but is not being removed. Each is unmounted
   * unless it is still in use.
   */
  async releaseAfterExit(container: Container): Promise<void> {
    this.admission.release(container);
    await this.plugins?.releaseAfterExit(container);
    await this.#forEachVolume(container, async (volume) => {
      this.#publish("unmount", volume.name, { container: container.id });
      await this.#unmountIfUnused(volume, container.id);
    });
  }

  /**
   * Releases the volumes of a container before its record is removed. Its anonymous volumes are
   * removed unless `keepsAnonymous` is set.
   */
  async detach(container: Container, keepsAnonymous: boolean): Promise<void> {
    this.admission.release(container);
    await this.plugins?.detach(container, keepsAnonymous);
    await this.#forEachVolume(container, async (volume) => {
      const { name } = volume;
      // A standalone container already published this event when it last exited.
      if (container.host === undefined) this.#publish("unmount", name, { container: container.id });
      await this.#unmountIfUnused(volume, container.id);
      if (volume.containerId !== container.id) return;
      const [nextOwner] = this.#containersUsing(name).filter(({ id }) => id !== container.id);
      if (nextOwner === undefined && !keepsAnonymous) return await this.#delete(volume);
      const keptVolume = {
        ...volume,
        containerId: keepsAnonymous ? null : (nextOwner?.id ?? null),
      };
      await this.#options.store.save(keptVolume);
      this.#volumes.set(name, keptVolume);
    });
  }

  async #getOrCreateForMount(
    containerId: string,
    mount: MountPoint,
    use?: TaskVolumeUse,
  ): Promise<Volume> {
    const { stack: taskStack = null, lifetimeId } = use ?? {};
    const { driver, spec } = volumeSpecForMount(mount.source ?? "", mount.volume);
    requireLocalDriver(driver, spec.name);
    refuseIfSealed(this.#volumes.get(spec.name));
    if (!this.#volumes.has(spec.name)) {
      validateMountedVolume(driver, spec);
      validateManagedVolume(spec.labels, driver, spec.options);
      refuseCopySource(spec.labels);
    }
    const labels = mount.isAnonymous ? { ...spec.labels, [anonymousLabel]: "" } : spec.labels;
    // A task that only borrows a name, such as a backup agent, does not become the owner.
    const isOwner = taskStack !== null && spec.name.startsWith(`${taskStack}_`);
    const owner = isOwner && getStack(labels) === undefined && { stack: taskStack };
    const expires = isOwner && getStack(labels) === taskStack && lifetimeId !== undefined;
    return await this.#getOrCreate(
      { ...spec, labels, ...owner, ...(expires && { lifetimeId }) },
      mount.isAnonymous ? containerId : null,
    );
  }

  /** Mounts and populates a volume, and returns the path inside it that the mount refers to. */
  async #mountAndPopulate(
    volume: Volume,
    mount: MountPoint,
    layers: readonly string[],
    copyMode: PopulateRequest["copyMode"],
  ): Promise<string> {
    const { store } = this.#options;
    const { noCopy = false, subpath = "" } = mount.volume ?? {};
    await store.mount(volume);
    const directory =
      subpath === "" ? volume.mountpoint : await store.resolveSubpath(volume, subpath);
    // A tmpfs starts empty, with the owner and mode of its options.
    const shouldCopy = !noCopy && volume.options["type"] !== "tmpfs";
    await store.populate(volume, {
      directory,
      layers,
      path: mount.target,
      copyMode: shouldCopy ? copyMode : "never",
    });
    return directory;
  }

  /**
   * Removes `releasedHolder` from the holders, and unmounts the volume unless another container or
   * a copy operation uses it.
   */
  async #unmountIfUnused(volume: Volume, releasedHolder: Holder | null): Promise<void> {
    const holders = this.#getHolders(volume.name);
    if (releasedHolder !== null) holders.delete(releasedHolder);
    if (holders.size > 0) return;
    this.#holders.delete(volume.name);
    // A container that was started before the daemon restarted is not among the holders.
    const users = this.#containersUsing(volume.name);
    if (users.some(({ id, state }) => id !== releasedHolder && state === "running")) return;
    await this.#options.store.unmount(volume);
  }

  #getHolders(name: string): Set<Holder> {
    const holders = this.#holders.get(name) ?? new Set();
    this.#holders.set(name, holders);
    return holders;
  }

  async #forEachVolume(
    container: Container,
    operation: (volume: Volume) => Promise<void>,
  ): Promise<void> {
    // A hung plugin may hold the locks of its volumes.
    const pluginVolumes = this.plugins?.volumeNames(container) ?? [];
    for (const { kind, source } of container.mounts) {
      if (kind !== "volume" || source === null || pluginVolumes.includes(source)) continue;
      const released = this.#volumeLocks
        .run(source, async () => {
          const volume = this.#volumes.get(source);
          if (volume !== undefined) await operation(volume);
        })
        .catch((error: unknown) => {
          // The container has exited regardless. The volume is still listed and can be removed
          // later.
          this.#options.log.warn(
            { volume: source, error: errorMessage(error) },
            "releasing a volume failed",
          );
        });
      // A mount whose server does not respond holds the lock. The release then follows later.
      if (this.#volumes.get(source)?.options["device"] === undefined) await released;
      else await waitAtMost(this.#options.clock, deviceReleaseWaitMs, released);
    }
  }

  async #getOrCreate(
    spec: VolumeSpec & Pick<Volume, "stack" | "lifetimeId">,
    containerId: string | null,
  ): Promise<Volume> {
    const existing = this.#volumes.get(spec.name);
    if (existing !== undefined) return existing;
    this.plugins?.requireUnusedName(spec.name);
    const { store, clock } = this.#options;
    const volume = {
      ...spec,
      createdAt: clock.now(),
      mountpoint: store.getMountpoint(spec.name),
      containerId,
    };
    await store.save(volume);
    this.#volumes.set(volume.name, volume);
    this.#publish("create", volume.name, {});
    for (const listener of this.#listeners) listener("create", volume);
    return volume;
  }

  async #delete(volume: Volume): Promise<void> {
    await this.#options.store.remove(volume);
    this.#volumes.delete(volume.name);
    this.#publish("destroy", volume.name, {});
    for (const listener of this.#listeners) listener("remove", volume);
  }

  #containersUsing(name: string): readonly Container[] {
    return this.#options
      .containers()
      .filter(({ mounts }) =>
        mounts.some(({ kind, source }) => kind === "volume" && source === name),
      );
  }

  #publish(action: string, name: string, extraAttributes: Readonly<Record<string, string>>): void {
    const attributes = { driver: "local", ...extraAttributes };
    this.#options.events.publish({
      type: "volume",
      action,
      actorId: name,
      attributes,
      scope: "local",
    });
  }
}

function refuseIfSealed(volume: Volume | undefined): void {
  if (volume?.isSealed !== true) return;
  throw failure(
    "conflict",
    say`volume ${volume.name} cannot be used here, because it is being moved or has been replaced; ${command("volume ls")} shows its node`,
  );
}

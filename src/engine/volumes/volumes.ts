/** The volumes of one machine: made when they are asked for, mounted while a container has them, kept until they are removed. */
import { randomBytes } from "node:crypto";
import type { Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import {
  anonymousLabel,
  type Volume,
  type VolumeSpec,
  validateMountedVolume,
  validateVolume,
  volumeSpecForMount,
} from "../../model/volume.ts";
import type { EventLog } from "../event-log.ts";
import { KeyedQueue } from "../keyed-queue.ts";
import type { FillRequest, VolumeStore } from "./volume-store.ts";

/** The id of a container that starts or runs, or a token for a copy. */
type Holder = string | symbol;

export interface VolumesOptions {
  readonly store: VolumeStore;
  /** Every container there is: those that have a volume hold it. */
  readonly containers: () => readonly Container[];
  readonly events: EventLog;
  readonly clock: Clock;
  readonly log: Log;
}

export class Volumes {
  /** The entries of the volumes' directory that were not volumes when it was opened. */
  foreignPaths: readonly string[] = [];
  readonly #options: VolumesOptions;
  readonly #volumes = new Map<string, Volume>();
  /** By volume: two containers that start together fill it once. */
  readonly #turns = new KeyedQueue();
  /** By volume. A volume stays mounted while it has a holder. */
  readonly #holders = new Map<string, Set<Holder>>();

  constructor(options: VolumesOptions) {
    this.#options = options;
  }

  /** Call it when all containers are known. */
  async open(): Promise<void> {
    const { volumes, foreign } = await this.#options.store.load();
    for (const volume of volumes) {
      // An anonymous volume without its container may have been restored from a backup. It stays until it is removed or pruned.
      const containerId = this.#users(volume.name).length > 0 ? volume.containerId : null;
      this.#volumes.set(volume.name, { ...volume, containerId });
    }
    this.foreignPaths = foreign;
  }

  list(): readonly Volume[] {
    return [...this.#volumes.values()];
  }

  get(name: string): Volume {
    const volume = this.#volumes.get(name);
    if (volume === undefined) throw failure("not-found", `get ${name}: no such volume`);
    return volume;
  }

  /** The volume of that name: a new one, or the one that is there. Without a name it gets one. */
  async create(driver: string, spec: VolumeSpec): Promise<Volume> {
    const named =
      spec.name === ""
        ? {
            ...spec,
            name: randomBytes(32).toString("hex"),
            labels: { ...spec.labels, [anonymousLabel]: "" },
          }
        : spec;
    validateVolume(driver, named);
    return await this.#turns.run(named.name, () => this.#make(named, null));
  }

  async remove(name: string, force: boolean): Promise<void> {
    if (force && !this.#volumes.has(name)) return;
    await this.#turns.run(name, async () => {
      const volume = this.get(name);
      const users = this.#users(name);
      if (users.length > 0) {
        const ids = users.map(({ id }) => id).join(", ");
        throw failure("conflict", `remove ${name}: volume is in use - [${ids}]`);
      }
      await this.#delete(volume);
    });
  }

  /** Removes those of `names` that no container has. Answers them, and the bytes that they took. */
  async prune(
    names: readonly string[],
  ): Promise<{ readonly removed: readonly string[]; readonly bytes: number }> {
    const removed: string[] = [];
    let bytes = 0;
    for (const name of names) {
      await this.#turns.run(name, async () => {
        const volume = this.#volumes.get(name);
        if (volume === undefined || this.#users(name).length > 0) return;
        const size = await this.#options.store.bytes(volume);
        try {
          await this.#delete(volume);
        } catch (error) {
          if (!(error instanceof ShoalError && error.code === "conflict")) throw error;
          return this.#options.log.warn({ volume: name, error: error.message }, "not pruned");
        }
        bytes += size;
        removed.push(name);
      });
    }
    return { removed, bytes };
  }

  bytes(volume: Volume): Promise<number> {
    return this.#options.store.bytes(volume);
  }

  /** Creates the volume that a new container's mount names, and fills it from the image's `layers`. */
  async prepare(containerId: string, mount: MountPoint, layers: readonly string[]): Promise<void> {
    await this.#turns.run(mount.source ?? "", async () => {
      const volume = await this.#makeFor(containerId, mount);
      if (mount.volume?.noCopy) return;
      const { store } = this.#options;
      const { subpath = "" } = mount.volume ?? {};
      try {
        await store.mount(volume);
        // A wrong subpath fails the start, not the creation: another container may create it in between.
        const found = subpath === "" || (await store.pathWithin(volume, subpath).catch(() => null));
        if (found !== null) await this.#open(volume, mount, layers, "empty");
      } finally {
        await this.#unmountIdle(volume, null);
      }
    });
  }

  /** Mounts a volume for a container that starts now, and returns the path to bind. A task's volume is created and filled here. */
  async attach(
    container: Pick<Container, "id" | "host">,
    mount: MountPoint,
    layers: readonly string[],
  ): Promise<string> {
    const name = mount.source ?? "";
    const path = await this.#turns.run(name, async () => {
      const volume = await this.#makeFor(container.id, mount);
      this.#holdersOf(name).add(container.id);
      const when = container.host === undefined ? "empty" : "interrupted";
      return await this.#open(volume, mount, layers, when);
    });
    this.#publish("mount", name, {
      container: container.id,
      destination: mount.target,
      propagation: "",
      "read/write": String(!mount.readOnly),
    });
    return path;
  }

  /** Mounts the volumes of a container that does not run, until the result is called. Throws when one cannot be mounted. */
  async hold(container: Container): Promise<() => Promise<void>> {
    const holder = Symbol("copy");
    const release = () => this.#eachOf(container, (volume) => this.#unmountIdle(volume, holder));
    for (const { kind, source } of container.mounts) {
      const volume = kind === "volume" ? this.#volumes.get(source ?? "") : undefined;
      if (volume === undefined) continue;
      this.#holdersOf(volume.name).add(holder);
      try {
        await this.#turns.run(volume.name, () => this.#options.store.mount(volume));
      } catch (error) {
        await release();
        throw error;
      }
    }
    return release;
  }

  /** After a run of a container that stays: its volumes are unmounted where no other container runs with them. */
  async rest(container: Container): Promise<void> {
    await this.#eachOf(container, async (volume) => {
      this.#publish("unmount", volume.name, { container: container.id });
      await this.#unmountIdle(volume, container.id);
    });
  }

  /** Call it before the container's record is removed. Its anonymous volumes are removed with it unless they are kept. */
  async detach(container: Container, keepsAnonymous: boolean): Promise<void> {
    await this.#eachOf(container, async (volume) => {
      const { name } = volume;
      // A user's container published this event at the end of its last run.
      if (container.host === undefined) this.#publish("unmount", name, { container: container.id });
      await this.#unmountIdle(volume, container.id);
      if (volume.containerId !== container.id) return;
      const [heir] = this.#users(name).filter(({ id }) => id !== container.id);
      if (heir === undefined && !keepsAnonymous) return await this.#delete(volume);
      const kept = { ...volume, containerId: keepsAnonymous ? null : (heir?.id ?? null) };
      await this.#options.store.save(kept);
      this.#volumes.set(name, kept);
    });
  }

  async #makeFor(containerId: string, mount: MountPoint): Promise<Volume> {
    const { driver, spec } = volumeSpecForMount(mount.source ?? "", mount.volume);
    if (!this.#volumes.has(spec.name)) validateMountedVolume(driver, spec);
    const labels = mount.isAnonymous ? { ...spec.labels, [anonymousLabel]: "" } : spec.labels;
    return await this.#make({ ...spec, labels }, mount.isAnonymous ? containerId : null);
  }

  /** Mounts and fills a volume, and returns the path that the mount selects in it. */
  async #open(
    volume: Volume,
    mount: MountPoint,
    layers: readonly string[],
    when: FillRequest["when"],
  ): Promise<string> {
    const { store } = this.#options;
    const { noCopy = false, subpath = "" } = mount.volume ?? {};
    await store.mount(volume);
    const directory = subpath === "" ? volume.mountpoint : await store.pathWithin(volume, subpath);
    // A tmpfs starts empty, with the owner and mode of its options.
    const copies = !noCopy && volume.options["type"] !== "tmpfs";
    await store.fill(volume, {
      directory,
      layers,
      path: mount.target,
      when: copies ? when : "never",
    });
    return directory;
  }

  /** Ends the hold of `leaving`, and unmounts the volume unless another container or a copy uses it. */
  async #unmountIdle(volume: Volume, leaving: Holder | null): Promise<void> {
    const holders = this.#holdersOf(volume.name);
    if (leaving !== null) holders.delete(leaving);
    if (holders.size > 0) return;
    this.#holders.delete(volume.name);
    // A container that outlived the last daemon is not among the holders.
    const users = this.#users(volume.name);
    if (users.some(({ id, state }) => id !== leaving && state === "running")) return;
    await this.#options.store.unmount(volume);
  }

  #holdersOf(name: string): Set<Holder> {
    const holders = this.#holders.get(name) ?? new Set();
    this.#holders.set(name, holders);
    return holders;
  }

  async #eachOf(container: Container, act: (volume: Volume) => Promise<void>): Promise<void> {
    for (const { kind, source } of container.mounts) {
      if (kind !== "volume" || source === null) continue;
      await this.#turns
        .run(source, async () => {
          const volume = this.#volumes.get(source);
          if (volume !== undefined) await act(volume);
        })
        .catch((error: unknown) => {
          // The container has ended all the same; the volume is still listed, and can be removed later.
          this.#options.log.warn(
            { volume: source, error: errorMessage(error) },
            "releasing a volume failed",
          );
        });
    }
  }

  async #make(spec: VolumeSpec, containerId: string | null): Promise<Volume> {
    const known = this.#volumes.get(spec.name);
    if (known !== undefined) return known;
    const { store, clock } = this.#options;
    const volume = {
      ...spec,
      createdAt: clock.now(),
      mountpoint: store.mountpointOf(spec.name),
      containerId,
    };
    await store.save(volume);
    this.#volumes.set(volume.name, volume);
    this.#publish("create", volume.name, {});
    return volume;
  }

  async #delete(volume: Volume): Promise<void> {
    await this.#options.store.remove(volume);
    this.#volumes.delete(volume.name);
    this.#publish("destroy", volume.name, {});
  }

  #users(name: string): readonly Container[] {
    return this.#options
      .containers()
      .filter(({ mounts }) =>
        mounts.some(({ kind, source }) => kind === "volume" && source === name),
      );
  }

  #publish(action: string, name: string, more: Readonly<Record<string, string>>): void {
    const attributes = { driver: "local", ...more };
    this.#options.events.publish({
      type: "volume",
      action,
      actorId: name,
      attributes,
      scope: "local",
    });
  }
}

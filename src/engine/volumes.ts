/** The volumes of one machine: made when they are asked for, mounted while a container has them, kept until they are removed. */
import { randomBytes } from "node:crypto";
import type { Clock } from "../lib/clock.ts";
import { failure, messageOf } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Container, MountPoint } from "../model/container.ts";
import {
  anonymousLabel,
  type Volume,
  type VolumeSpec,
  validateMountedVolume,
  validateVolume,
  volumeOfMount,
} from "../model/volume.ts";
import type { EventLog } from "./event-log.ts";
import { KeyedQueue } from "./keyed-queue.ts";
import type { VolumeStore } from "./volume-store.ts";

export interface VolumesOptions {
  readonly store: VolumeStore;
  /** Every container there is: those that have a volume hold it. */
  readonly containers: () => readonly Container[];
  readonly events: EventLog;
  readonly clock: Clock;
  readonly log: Log;
}

export class Volumes {
  readonly #options: VolumesOptions;
  readonly #volumes = new Map<string, Volume>();
  /** By volume: two containers that start together fill it once. */
  readonly #turns = new KeyedQueue();

  constructor(options: VolumesOptions) {
    this.#options = options;
  }

  /** Call it when all containers are known: what one left behind when the process died goes now. */
  async open(): Promise<void> {
    for (const volume of await this.#options.store.load()) {
      const { name, containerId } = volume;
      if (containerId === null || this.#users(name).length > 0) this.#volumes.set(name, volume);
      else await this.#options.store.remove(volume);
    }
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
    return await this.#turns.take(named.name, () => this.#make(named, null));
  }

  async remove(name: string, force: boolean): Promise<void> {
    if (force && !this.#volumes.has(name)) return;
    await this.#turns.take(name, async () => {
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
      await this.#turns.take(name, async () => {
        const volume = this.#volumes.get(name);
        if (volume === undefined || this.#users(name).length > 0) return;
        bytes += await this.#options.store.bytes(volume);
        await this.#delete(volume);
        removed.push(name);
      });
    }
    return { removed, bytes };
  }

  bytes(volume: Volume): Promise<number> {
    return this.#options.store.bytes(volume);
  }

  /** Makes, mounts and fills the volume that a container's mount names; `layers` are its image's. Answers the path that is mounted. */
  async prepare(
    containerId: string,
    mount: MountPoint,
    layers: readonly string[],
  ): Promise<string> {
    const { store } = this.#options;
    const { driver, spec } = volumeOfMount(mount.source ?? "", mount.volume);
    return await this.#turns.take(spec.name, async () => {
      if (!this.#volumes.has(spec.name)) validateMountedVolume(driver, spec);
      const labels = mount.isAnonymous ? { ...spec.labels, [anonymousLabel]: "" } : spec.labels;
      const volume = await this.#make({ ...spec, labels }, mount.isAnonymous ? containerId : null);
      await store.mount(volume);
      const { noCopy = false, subpath = "" } = mount.volume ?? {};
      if (subpath !== "") return await store.pathWithin(volume, subpath);
      if (!noCopy) await store.fill(volume, layers, mount.target);
      return volume.mountpoint;
    });
  }

  /** As `prepare`, for a container that starts now. */
  async attach(containerId: string, mount: MountPoint, layers: readonly string[]): Promise<string> {
    const path = await this.prepare(containerId, mount, layers);
    this.#publish("mount", mount.source ?? "", {
      container: containerId,
      destination: mount.target,
      propagation: "",
      "read/write": String(!mount.readOnly),
    });
    return path;
  }

  /** Mounts the volumes of a container that does not run, until the result is called. */
  async hold(container: Container): Promise<() => Promise<void>> {
    await this.#eachOf(container, (volume) => this.#options.store.mount(volume));
    return () => this.#eachOf(container, (volume) => this.#unmountIdle(volume, container));
  }

  /** After a run of a container that stays: its volumes are unmounted where no other container runs with them. */
  async rest(container: Container): Promise<void> {
    await this.#eachOf(container, async (volume) => {
      this.#publish("unmount", volume.name, { container: container.id });
      await this.#unmountIdle(volume, container);
    });
  }

  /** Unmounts it unless another container than this one runs with it. */
  async #unmountIdle(volume: Volume, container: Container): Promise<void> {
    const others = this.#users(volume.name).filter(({ id }) => id !== container.id);
    if (others.some(({ state }) => state === "running")) return;
    await this.#options.store.unmount(volume);
  }

  /** After a container went: its volumes are unmounted where no other has them, and anonymous ones go with it unless they are kept. */
  async detach(container: Container, keepsAnonymous: boolean): Promise<void> {
    await this.#eachOf(container, async (volume) => {
      const { name } = volume;
      // One that a user made was unmounted at the end of its last run.
      if (container.host === undefined) this.#publish("unmount", name, { container: container.id });
      const [heir] = this.#users(name).filter(({ id }) => id !== container.id);
      const isOwner = volume.containerId === container.id;
      if (heir === undefined && isOwner && !keepsAnonymous) return await this.#delete(volume);
      if (heir === undefined) await this.#options.store.unmount(volume);
      if (!isOwner) return;
      const kept = { ...volume, containerId: keepsAnonymous ? null : (heir?.id ?? null) };
      await this.#options.store.save(kept);
      this.#volumes.set(name, kept);
    });
  }

  async #eachOf(container: Container, act: (volume: Volume) => Promise<void>): Promise<void> {
    for (const { kind, source } of container.mounts) {
      if (kind !== "volume" || source === null) continue;
      await this.#turns
        .take(source, async () => {
          const volume = this.#volumes.get(source);
          if (volume !== undefined) await act(volume);
        })
        .catch((error: unknown) => {
          // The container has ended all the same; the volume is still listed, and can be removed later.
          this.#options.log.warn(
            { volume: source, error: messageOf(error) },
            "letting a volume go",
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

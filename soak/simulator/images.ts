/** The images of a simulated node. Its store is in a real directory, which outlasts the daemon. */

import type { Process } from "../../sim/world.ts";
import type { Backend } from "../../src/backend/backend.ts";
import type { NodeDiskBackend } from "../../src/backend/nodes.ts";
import type { ImageHost } from "../../src/features/access/backend/image-host.ts";
import { controlFeatures } from "../../src/features/control-features.ts";
import type { RestoreHost } from "../../src/features/swarm-backups/backend/swarm-backups.ts";
import type { VolumeHost } from "../../src/features/volumes/node/volume-host.ts";
import { present } from "../../src/lib/assert.ts";
import { errorMessage, failure } from "../../src/lib/errors.ts";
import type { Manager } from "../../src/manager/manager.ts";
import { diskThresholds } from "../../src/model/disk-level.ts";
import type { Image } from "../../src/model/image.ts";
import { listImagePulls, listImages } from "../../src/model/image-mounts.ts";
import type { ImageListener } from "../../src/specs/image/collectable-images.ts";
import type { AssignedTask } from "../../src/wire/session.ts";
import type { Executor } from "../../src/worker/executor.ts";
import { createBuildHost } from "./builds.ts";
import {
  type DaemonEnvironment,
  type ImageDaemon,
  listRetained,
  openImageDaemon,
} from "./image-daemon.ts";
import { type PeerEnvironment, requireManager } from "./image-peers.ts";
import { createArchive, readLayers, type Tree } from "./layers.ts";
import {
  createImageKeeper,
  createSwarmBackups,
  createTagFollower,
  type ManagerListener,
} from "./leader-work.ts";
import { following, partly } from "./partly.ts";

const diskBytes = 100 * 1024 ** 3;

export class SimImages {
  /** While the disk is low, the node collects garbage. No removal relieves it. */
  isDiskLow = false;
  /** Resolves when the latest run of the daemon has opened the store. */
  opened: Promise<ImageDaemon>;
  readonly #environment: DaemonEnvironment;
  /** The images of each task's container, by their references. */
  readonly #uses = new Map<string, ReadonlyMap<string, Image>>();
  #managerListeners: readonly ManagerListener[] = [];
  #onChanged: ImageListener = () => {};
  #process: Process;
  #daemon: ImageDaemon | null = null;

  constructor(environment: PeerEnvironment, dataRoot: string) {
    const readSpace = async () => ({
      sizeBytes: diskBytes,
      availableBytes: this.isDiskLow ? diskThresholds(diskBytes).fullUntil : diskBytes / 2,
    });
    this.#environment = { ...environment, dataRoot, readSpace };
    // A simulated machine has a process only in a swarm, but it can load images before.
    this.#process = { name: environment.node.name, alive: true, pausedUntil: 0, skewMs: 0 };
    this.opened = this.#open(this.#process);
  }

  /** The store opens within the event in which its daemon starts. */
  get daemon(): ImageDaemon {
    return present(this.#daemon, "an open image store");
  }

  /** Opens the store again if `process` is a new run of the daemon. */
  start(process: Process): void {
    if (process === this.#process) return;
    this.#process.alive = false;
    this.#process = process;
    this.opened = this.opened.then(() => this.#open(process));
  }

  async follow(manager: Manager | null, process: Process): Promise<void> {
    this.start(process);
    await this.opened;
    for (const listener of this.#managerListeners) listener(manager);
  }

  /** Loads an image of the application, unless the node has it. */
  async load(name: string): Promise<void> {
    const { store } = await this.opened;
    if (store.find(name) === null) for await (const _line of store.load(createArchive(name)));
  }

  readonly fetchForTask: Executor["fetch"] = async ({ id, spec }, onProgress, signal) => {
    const { forTasks } = await this.opened;
    for (const pull of listImagePulls(spec.container))
      await forTasks.fetch(pull, onProgress, signal, { kind: "task", id, scope: "" });
  };

  readonly forVolumes: NonNullable<VolumeHost["images"]> = {
    has: (image) => this.daemon.store.find(image) !== null,
    fetch: async (pull, id, signal) =>
      await (await this.opened).forTasks.fetch(pull, () => {}, signal, {
        kind: "volume",
        id,
        scope: id,
      }),
  };

  readonly watchChanges = (listener: ImageListener): void => {
    this.#onChanged = listener;
  };

  /** Gives a new container its images. Throws if the node lacks one. */
  claim({ id, spec }: AssignedTask): void {
    const find = (reference: string) => {
      const image = this.daemon.store.find(reference);
      if (image === null) throw failure("not-found", `No such image: ${reference}`);
      return [reference, image] as const;
    };
    if (!this.#uses.has(id)) this.#uses.set(id, new Map(listImages(spec.container).map(find)));
  }

  /** Returns the image that a container runs. */
  findOwn(taskId: string): Image | undefined {
    return this.#uses.get(taskId)?.values().next().value;
  }

  /** Returns the files of a container's images, by their references. */
  readFiles(taskId: string): ReadonlyMap<string, Tree> {
    const read = ([reference, image]: [string, Image]) =>
      [reference, readLayers(this.daemon.store.layerDirectories(image))] as const;
    return new Map([...(this.#uses.get(taskId) ?? [])].map(read));
  }

  release(taskId: string): void {
    this.#uses.delete(taskId);
  }

  readonly host: ImageHost = {
    listRegistryHosts: () => [],
    readSpace: () => this.#environment.readSpace(),
    measure: (ids) => this.daemon.store.totalLayerBytes(ids),
    markCollectable: (tag) => this.daemon.store.collection.noteUse(tag),
  };

  readonly restoreHost: RestoreHost = {
    images: following(() => this.daemon.store),
    openRepository: (...args) => this.daemon.openRepository(...args),
    features: controlFeatures,
  };

  readonly backend: Pick<Backend, "images" | "registry" | "nodeDisks" | "listRetainedImages"> = {
    images: following(() => this.daemon.store),
    registry: following(() => this.daemon.registry),
    nodeDisks: partly({ prune: (isDryRun: boolean) => this.#pruneNodes(isDryRun) }),
    listRetainedImages: () => listRetained(this.daemon),
  };

  #pruneNodes(isDryRun: boolean): ReturnType<NodeDiskBackend["prune"]> {
    const nodes = requireManager(this.#environment.node).store.view().table("nodes").all();
    const results = [...nodes].map(async ({ id, description, clusterAddress }) => {
      const names = { nodeId: id, hostname: description?.hostname ?? id };
      return await this.daemon.peers.dial(clusterAddress).then(
        async ({ collector }) => ({ ...names, value: await collector.prune(isDryRun) }),
        (error: unknown) => ({ ...names, error: errorMessage(error) }),
      );
    });
    return Promise.all(results);
  }

  async #open(process: Process): Promise<ImageDaemon> {
    const { executor } = this.#environment.node.machine;
    const daemon = await openImageDaemon(this.#environment, process);
    daemon.store.setUsageLookup((imageId) =>
      [...this.#uses].flatMap(([containerId, images]) =>
        [...images]
          .filter(([, { id }]) => id === imageId)
          .map(([reference]) => ({
            containerId,
            reference,
            running: executor.isRunning(containerId),
          })),
      ),
    );
    daemon.store.collection.onImageChanged((id, change) => this.#onChanged(id, change));
    this.#daemon = daemon;
    this.#managerListeners = [
      (manager) => daemon.housekeeping.follow(manager),
      createTagFollower(daemon),
      createSwarmBackups(daemon),
      createImageKeeper(daemon, createBuildHost(this, daemon.clock)),
    ];
    return daemon;
  }
}

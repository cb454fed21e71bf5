/** Connects garbage collection to the node's stores, its tasks and its swarm. */

import { join } from "node:path";
import type { Sweeper } from "../../features/logs/node/sweeper.ts";
import { CacheMounts } from "../../image/builder/steps/run-mounts.ts";
import { abortable } from "../../lib/abortable.ts";
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { isDiskFull } from "../../lib/system-errors.ts";
import type { Manager } from "../../manager/manager.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { DiskSpace } from "../../model/disk-level.ts";
import type { CopyKind } from "../../model/disk-reserve.ts";
import type { DiskUsage } from "../../model/disk-usage.ts";
import type { Garbage, GarbageReport } from "../../model/garbage.ts";
import { listImages } from "../../model/image-mounts.ts";
import type { TaskImages } from "../../specs/image/task-images.ts";
import type { DiskRequest } from "../../wire/disk.ts";
import { lacksInodes, readScarcerSpace } from "../adapters/disk-usage/measure.ts";
import type { Config } from "../config/config.ts";
import type { NodeEngine } from "../open-engine.ts";
import { askForNeeds } from "./ask-for-needs.ts";
import { GarbageCollector } from "./collector.ts";
import {
  cacheMountGarbage,
  downloadGarbage,
  type ImageGarbageOptions,
  idleLayerGarbage,
  imageGarbage,
} from "./image-garbage.ts";
import { layerGarbage } from "./layer-garbage.ts";
import { LayerWatch } from "./layer-watch.ts";
import { logGarbage, ownLogGarbage } from "./log-garbage.ts";
import { measureOldRevisions, oldRevisionGarbage } from "./old-revision-garbage.ts";
import { type AskAboutOld, askAboutOld } from "./old-revisions.ts";

/** How long a task waits for garbage collection before it fetches its image anyway. */
const waitBeforeFetchMsMax = 3_000;
/** How long a build or an image waits for garbage collection to make room. */
const waitForRoomMsMax = 60_000;
/** How long a measurement of the disk waits to learn which images old revisions need. */
const waitForManagersMsMax = 3_000;

export interface HousekeepingOptions {
  readonly config: Pick<Config, "dataRoot" | "execRoot" | "collectsGarbage">;
  readonly nodeEngine: Pick<NodeEngine, "images" | "engine" | "measureDisk" | "largestDiskUse">;
  readonly logArchive: Pick<Sweeper, "listGarbage" | "afterShortening">;
  readonly swarm: () => SwarmNode;
  readonly clock: Clock;
  readonly log: Log;
}

export class Housekeeping {
  readonly cacheMounts: CacheMounts;
  readonly layers: LayerWatch;
  readonly #options: HousekeepingOptions;
  readonly #collector: GarbageCollector;
  readonly #imageOptions: ImageGarbageOptions;
  readonly #askAboutOld: AskAboutOld = (request) =>
    askAboutOld(this.#options.swarm(), request, this.#options.clock);
  #unwatch: () => void = () => {};

  constructor(options: HousekeepingOptions) {
    const { config, nodeEngine, swarm, clock, log } = options;
    this.#options = options;
    this.cacheMounts = new CacheMounts(join(config.dataRoot, "images", "build-mounts"), clock);
    this.layers = new LayerWatch({
      dataRoot: config.dataRoot,
      engine: nodeEngine.engine,
      onKilled: () => void this.#collector.check(),
      clock,
      log,
    });
    this.#imageOptions = {
      images: nodeEngine.images.collection,
      isManager: () => swarm().managerOrNull() !== null,
      askForNeeds: (keys) => askForNeeds(swarm(), keys),
      clock,
    };
    const { logArchive } = options;
    const logs = logGarbage(
      () => nodeEngine.engine.list(),
      (taskId) => logArchive.afterShortening(taskId),
    );
    this.#collector = new GarbageCollector({
      sources: [
        downloadGarbage(nodeEngine.images.collection),
        imageGarbage(this.#imageOptions),
        cacheMountGarbage(this.cacheMounts),
        idleLayerGarbage(nodeEngine.images.collection),
        async function* (scope) {
          if (scope === "all") yield* logArchive.listGarbage();
        },
        logs,
        ownLogGarbage(config.execRoot),
        layerGarbage(config.dataRoot, () => nodeEngine.engine.list()),
        oldRevisionGarbage({
          ...this.#imageOptions,
          askAboutOld: this.#askAboutOld,
          lacksInodes: () => lacksInodes(config.dataRoot),
        }),
      ],
      readSpace: () => readScarcerSpace(config.dataRoot),
      largestDiskUse: nodeEngine.largestDiskUse,
      isEnabled: config.collectsGarbage,
      clock,
      log,
    });
  }

  start(): void {
    const { collection } = this.#options.nodeEngine.images;
    collection.onImageStored(() => void this.#collector.check());
    collection.onRoomNeeded((bytes, copy) => this.makeRoom(bytes, copy));
    this.#collector.start();
    this.layers.start();
  }

  stop(): void {
    this.#collector.stop();
    this.layers.stop();
  }

  /** Collects garbage until `bytes` fit above the reserve, if it can. Returns the space that is left. */
  async makeRoom(bytes: number, copy?: CopyKind): Promise<DiskSpace> {
    await this.#waitAtMost(waitForRoomMsMax, this.#collector.makeRoom(bytes, copy));
    return await readScarcerSpace(this.#options.config.dataRoot);
  }

  /** Collects garbage now if the disk is low. */
  collectIfLow(): Promise<void> {
    return this.#waitAtMost(waitForRoomMsMax, this.#collector.check());
  }

  /** Reports what is removed for lack of space, until the result is called. */
  watchRemovals(listener: (removed: readonly Garbage[]) => void): () => void {
    return this.#collector.watch(listener);
  }

  /** Notes the images that are deployed while this node is a manager. Null stops that. */
  follow(manager: Manager | null): void {
    const { collection } = this.#options.nodeEngine.images;
    this.#unwatch();
    this.#unwatch =
      manager?.store.watch(({ changes }) => {
        for (const change of changes) {
          if (change.table !== "services" || change.after === null) continue;
          if (change.after.specVersion === change.before?.specVersion) continue;
          for (const image of listImages(change.after.spec.task.container))
            collection.noteUse(image);
        }
      }) ?? (() => {});
  }

  /** Protects the image of each task from collection, and makes room for those that are missing. */
  withCollection(taskImages: TaskImages): TaskImages {
    const { images } = this.#options.nodeEngine;
    const { collection } = images;
    const provide: TaskImages["fetch"] = async (container, report, signal, owner) => {
      await taskImages.fetch(container, report, signal, owner);
      // The standby node of a volume only holds the image.
      const image = owner?.kind === "volume" ? null : images.find(container.image);
      if (image !== null) await abortable(images.unpack(image), signal);
    };
    return {
      fetch: async (container, ...rest) => {
        if (collection.keep(container.image) === null)
          await this.#waitAtMost(waitBeforeFetchMsMax, this.#collector.check());
        await provide(container, ...rest).catch(async (error: unknown) => {
          const didNotFit = isDiskFull(error);
          if (!didNotFit || !(await this.#collector.makeRoomForImage())) throw error;
          await provide(container, ...rest);
        });
        collection.noteUse(container.image);
      },
    };
  }

  /** Removes those of a removed stack's images that are garbage. Returns the problems. */
  async collectImages(
    builtIds: ReadonlySet<string>,
    usedIds: ReadonlySet<string>,
  ): Promise<readonly string[]> {
    for (const id of builtIds) this.#options.nodeEngine.images.collection.endReservation(id);
    const source = imageGarbage(
      this.#imageOptions,
      ({ id, origin }) => builtIds.has(id) || (usedIds.has(id) && origin === "fetched"),
    );
    return (await this.#collector.collect(source, "its stack was removed")).problems;
  }

  /** Handles a manager's request. */
  async handleRequest(body: unknown): Promise<DiskUsage | GarbageReport> {
    const operation = (body as Partial<DiskRequest> | null)?.operation;
    if (operation === "measure") return await this.#measure();
    if (operation === "prune") return await this.#collector.prune(false);
    if (operation === "plan-prune") return await this.#collector.prune(true);
    throw failure("invalid", `unknown disk operation ${JSON.stringify(operation)}`);
  }

  /** The disk is also measured while no manager replies. */
  async #measure(): Promise<DiskUsage> {
    const { images, measureDisk } = this.#options.nodeEngine;
    const asking = measureOldRevisions(images.collection.list(), this.#askAboutOld);
    const [usage, oldRevisions] = await Promise.all([
      measureDisk(),
      abortable(asking, AbortSignal.timeout(waitForManagersMsMax)).catch(() => null),
    ]);
    return { ...usage, ...(oldRevisions && { oldRevisions }) };
  }

  #waitAtMost(durationMs: number, work: Promise<void>): Promise<void> {
    const clock = monotonic(this.#options.clock);
    return new Promise((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), durationMs), resolve);
      void work.then(cancel).then(resolve);
    });
  }
}

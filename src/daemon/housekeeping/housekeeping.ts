/** Connects garbage collection to the node's stores, its tasks and its swarm. */

import { join } from "node:path";
import type { Sweeper } from "../../features/logs/node/sweeper.ts";
import { CacheMounts } from "../../image/builder/steps/run-mounts.ts";
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { isDiskFull } from "../../lib/system-errors.ts";
import type { Manager } from "../../manager/manager.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { DiskUsage } from "../../model/disk-usage.ts";
import type { GarbageReport } from "../../model/garbage.ts";
import { listImages } from "../../model/image-mounts.ts";
import type { TaskImages } from "../../specs/image/task-images.ts";
import type { DiskRequest } from "../../wire/disk.ts";
import { readScarcerSpace } from "../adapters/disk-usage/measure.ts";
import type { Config } from "../config/config.ts";
import type { NodeEngine } from "../open-engine.ts";
import { askForNeeds } from "./ask-for-needs.ts";
import { GarbageCollector } from "./collector.ts";
import {
  cacheMountGarbage,
  downloadGarbage,
  type ImageGarbageOptions,
  imageGarbage,
} from "./image-garbage.ts";
import { layerGarbage } from "./layer-garbage.ts";
import { LayerWatch } from "./layer-watch.ts";
import { logGarbage, ownLogGarbage } from "./log-garbage.ts";

/** How long a task waits for garbage collection before it fetches its image anyway. */
const waitBeforeFetchMsMax = 3_000;

export interface HousekeepingOptions {
  readonly config: Pick<Config, "dataRoot" | "execRoot" | "collectsGarbage">;
  readonly nodeEngine: Pick<NodeEngine, "images" | "engine" | "measureDisk" | "largestDiskUse">;
  readonly releaseBlobs: (imageId: string) => Promise<void>;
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
  #unwatch: () => void = () => {};

  constructor(options: HousekeepingOptions) {
    const { config, nodeEngine, swarm, releaseBlobs, clock, log } = options;
    this.#options = options;
    this.cacheMounts = new CacheMounts(join(config.dataRoot, "images", "build-mounts"));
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
      releaseBlobs,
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
        async function* (scope) {
          if (scope === "all") yield* logArchive.listGarbage();
        },
        logs,
        ownLogGarbage(config.execRoot),
        layerGarbage(config.dataRoot, () => nodeEngine.engine.list()),
      ],
      readSpace: () => readScarcerSpace(config.dataRoot),
      largestDiskUse: nodeEngine.largestDiskUse,
      isEnabled: config.collectsGarbage,
      clock,
      log,
    });
  }

  start(): void {
    this.#options.nodeEngine.images.collection.onImageStored(() => void this.#collector.check());
    this.#collector.start();
    this.layers.start();
  }

  stop(): void {
    this.#collector.stop();
    this.layers.stop();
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
    const { collection } = this.#options.nodeEngine.images;
    return {
      fetch: async (container, ...rest) => {
        if (collection.keep(container.image) === null) await this.#checkBriefly();
        await taskImages.fetch(container, ...rest).catch(async (error: unknown) => {
          const didNotFit = isDiskFull(error);
          if (!didNotFit || !(await this.#collector.makeRoomForImage())) throw error;
          await taskImages.fetch(container, ...rest);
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
    if (operation === "measure") return await this.#options.nodeEngine.measureDisk();
    if (operation === "prune") return await this.#collector.prune(false);
    if (operation === "plan-prune") return await this.#collector.prune(true);
    throw failure("invalid", `unknown disk operation ${JSON.stringify(operation)}`);
  }

  #checkBriefly(): Promise<void> {
    const clock = monotonic(this.#options.clock);
    return new Promise((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), waitBeforeFetchMsMax), resolve);
      void this.#collector.check().then(cancel).then(resolve);
    });
  }
}

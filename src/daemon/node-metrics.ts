/** Collects and serves this node's Prometheus metrics, if they are enabled in the configuration. */

import type { OnResponse } from "../api/server.ts";
import type { Backend } from "../backend/backend.ts";
import type { BuildBackend } from "../backend/builds.ts";
import type { Engine } from "../engine/engine.ts";
import { ConnectionLimit, listenerCaps } from "../io/connections/connection-limit.ts";
import { diskSpace, hostLoad } from "../io/host/load.ts";
import { loopDelay } from "../io/host/loop-delay.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import { Semaphore } from "../lib/semaphore.ts";
import { encodeInChunks } from "../lib/text-chunks.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { Manager } from "../manager/manager.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import { containerFamilies, type MeasuredContainer } from "../metrics/containers.ts";
import { engineFamilies } from "../metrics/engine.ts";
import { type ProxyMetrics, proxyFamilies } from "../metrics/http.ts";
import {
  beginOperation,
  type ContainerAction,
  type OperationStats,
  Recorder,
} from "../metrics/recorder.ts";
import { type MetricsServer, openMetrics } from "../metrics/server.ts";
import { managerFamilies, membershipFamilies, TaskRecorder } from "../metrics/swarm.ts";
import { family, writeLines } from "../metrics/text.ts";
import type { Container } from "../model/container.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import { readPinned } from "../store/pinned-reads.ts";
import type { Config } from "./config/config.ts";

/** The maximum number of containers that are measured concurrently. */
const concurrentMeasurementsMax = 16;
/** Maps engine methods to the action names in dockerd's metrics. */
const engineActions = { create: "create", start: "start", remove: "delete" } as const;

export interface NodeMetricsOptions {
  readonly config: Pick<Config, "dataRoot" | "cgroupParent" | "metrics">;
  readonly engine: Engine;
  readonly proxy: ProxyMetrics;
  readonly swarm: () => SwarmNode;
  readonly clock: Clock;
  readonly log: Log;
}

export class NodeMetrics {
  readonly #recorder = new Recorder();
  readonly #loopDelay = loopDelay();
  readonly #options: NodeMetricsOptions;
  #tasks = new TaskRecorder();
  #unwatch: () => void = () => {};
  #server: MetricsServer | null = null;

  constructor(options: NodeMetricsOptions) {
    this.#options = options;
  }

  readonly onResponse: OnResponse = (request) => this.#recorder.recordRequest(request);

  /**
   * Watches the tasks of `manager` in place of the previous manager. Pass null to stop watching.
   */
  follow(manager: Manager | null): void {
    this.#unwatch();
    this.#tasks = new TaskRecorder();
    const tasks = this.#tasks;
    this.#unwatch = manager?.store.watch(({ changes }) => tasks.observe(changes)) ?? (() => {});
  }

  /** Returns the engine for tasks, wrapped to record the duration of its operations. */
  timedEngine(): Engine {
    return this.#withTiming(this.#options.engine, engineActions);
  }

  /** Wraps the container backend to record the duration of its operations. */
  timedContainers(containers: Backend["containers"]): Backend["containers"] {
    return {
      ...containers,
      control: this.#withTiming(containers.control, engineActions),
      files: this.#withTiming(containers.files, { changes: "changes" }),
      commit: this.#withTiming(containers, { commit: "commit" }).commit,
    };
  }

  /** Wraps the image store to count the pulls of users, tasks and builds. */
  countedImages(images: ImageStore): ImageStore {
    const { pulls } = this.#recorder;
    return new Proxy(images, {
      get(_, name) {
        if (name === "pull") {
          return (...args: Parameters<ImageStore["pull"]>) =>
            recordOperation(pulls, images.pull(...args));
        }
        const member: unknown = Reflect.get(images, name, images);
        return typeof member === "function" ? member.bind(images) : member;
      },
    });
  }

  countedBuilds(backend: BuildBackend): BuildBackend {
    const recorder = this.#recorder;
    return {
      ...backend,
      async build(request, report) {
        const end = beginOperation(recorder.builds);
        const startedAt = performance.now();
        let succeeded = false;
        try {
          const outcome = await backend.build(request, async (line) => {
            if ("state" in line && line.state !== "planned" && line.state !== "running") {
              recorder.recordBuildStep(line.state);
            }
            await report(line);
          });
          succeeded = "imageId" in outcome;
          return outcome;
        } finally {
          end(succeeded, (performance.now() - startedAt) / 1000);
        }
      },
    };
  }

  async open(backend: Backend, audit: { readonly lostEntries: number }): Promise<void> {
    const { log, config } = this.#options;
    const address = config.metrics;
    if (address === null) return;
    this.#server = await openMetrics({
      ...address,
      read: () => this.#collectMetrics(backend, audit.lostEntries),
      limitConnections: (server) =>
        new ConnectionLimit(listenerCaps.metrics, log).guardHttp(server),
      log,
    });
    log.info(address, "metrics listening");
  }

  async close(): Promise<void> {
    this.#unwatch();
    await this.#server?.close();
  }

  async #collectMetrics(backend: Backend, lostAuditEntries: number): Promise<readonly Buffer[]> {
    const { config, engine, clock, swarm } = this.#options;
    const [info, containers, images, volumes, { layersBytes }, disk] = await Promise.all([
      backend.system.info(),
      engine.list(),
      backend.images.list(),
      backend.volumes.list(),
      backend.system.diskUsage(),
      diskSpace(config.dataRoot),
    ]);
    const measured = await this.#measure(containers);
    const { user, system } = process.cpuUsage();
    const load = hostLoad();
    const node = swarm();
    const state = node.state();
    const manager = node.managerOrNull();
    const managerMetrics =
      manager === null ? [] : await runInSlices(this.#collectManagerMetrics(manager, clock));
    const lines = writeLines([
      ...engineFamilies(
        {
          info,
          load,
          containers,
          disk,
          events: engine.events.counts(),
          images: { count: images.length, layersBytes },
          volumes: volumes.length,
          process: {
            cpuSeconds: (user + system) / 1e6,
            memoryBytes: process.memoryUsage.rss(),
            startedAtMs: info.startedAtMs,
            loopDelays: this.#loopDelay.histogram,
            loopDelayMaxMs: this.#loopDelay.maxMs(),
          },
        },
        this.#recorder,
      ),
      family(
        "counter",
        "shoal_audit_entries_lost_total",
        "Audit entries that could not be written.",
        [["", lostAuditEntries]],
      ),
      ...containerFamilies(measured, load, config.cgroupParent),
      ...membershipFamilies(state?.nodeId ?? "", state?.clusterId ?? "", manager !== null),
      ...(await runInSlices(proxyFamilies(this.#options.proxy))),
      ...managerMetrics,
    ]);
    return await runInSlices(encodeInChunks(lines));
  }

  #collectManagerMetrics(manager: Manager, clock: Clock) {
    const tasks = this.#tasks;
    return readPinned(manager.store, function* (view) {
      return yield* managerFamilies(
        {
          view,
          raft: manager.raft.status(),
          isLeader: manager.raft.isLeader(),
          isFrozen: manager.raft.diskStatus().mode === "frozen",
          proposals: manager.raft.latency,
          now: clock.now(),
        },
        tasks,
      );
    });
  }

  async #measure(containers: readonly Container[]): Promise<readonly MeasuredContainer[]> {
    const { engine } = this.#options;
    const { control } = engine;
    const semaphore = new Semaphore(concurrentMeasurementsMax);
    const measured = await Promise.all(
      containers
        .filter(({ state }) => state === "running")
        .map(async (container) => {
          const read = async () => {
            const usage = await control.usage(container.id);
            if (usage === null) return [];
            // The list includes the health status, but only `get` includes the failing streak.
            const detailed = container.health === null ? container : await engine.get(container.id);
            return [{ container: detailed, usage }];
          };
          // Skip a container that exits while it is being measured.
          return await semaphore.run(read).catch(() => []);
        }),
    );
    return measured.flat();
  }

  /** Wraps `target` to record the duration of the methods listed in `actions`. */
  #withTiming<T extends object>(
    target: T,
    actions: Readonly<Partial<Record<keyof T, ContainerAction>>>,
  ): T {
    const recorder = this.#recorder;
    return new Proxy(target, {
      get(_, name) {
        const member: unknown = Reflect.get(target, name, target);
        if (typeof member !== "function") return member;
        const action = actions[name as keyof T];
        if (action === undefined) return member.bind(target);
        return async (...args: readonly unknown[]) => {
          const startedAt = performance.now();
          const result: unknown = await member.apply(target, args);
          recorder.recordAction(action, (performance.now() - startedAt) / 1000);
          return result;
        };
      },
    });
  }
}

/**
 * Yields `values` and records them as one operation. If the consumer stops early, the operation
 * counts as failed.
 */
async function* recordOperation<T>(
  stats: OperationStats,
  values: AsyncIterable<T>,
): AsyncGenerator<T> {
  const end = beginOperation(stats);
  const startedAt = performance.now();
  let succeeded = false;
  try {
    yield* values;
    succeeded = true;
  } finally {
    end(succeeded, (performance.now() - startedAt) / 1000);
  }
}

/**
 * Measures this node's task containers. It runs only while a client, such as the dashboard of an
 * earlier release, keeps requesting the samples.
 */
import type { ContainerBackend } from "../../backend/containers.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { type TaskUsageJson, UsageHistory, usageSampleIntervalMs } from "../../model/task-usage.ts";

/** How long sampling continues after the last request. */
export const samplingLeaseMs: number = 15 * 60_000;
/** The second reading follows quickly, because a chart needs two readings. */
const firstIntervalMs = 2_000;

export type SampledContainers = Pick<ContainerBackend, "list"> & {
  readonly control: Pick<ContainerBackend["control"], "usage">;
};

export class UsageSampler {
  readonly #containers: SampledContainers;
  readonly #clock: Clock;
  /** The history is null while the sampler is not running. */
  #history: UsageHistory | null = null;
  #leaseEndsAt = 0;
  #cancel: () => void = () => {};

  constructor(containers: SampledContainers, clock: Clock) {
    this.#containers = containers;
    this.#clock = clock;
  }

  /** Returns the samples of a service's tasks, and starts or extends the sampling. */
  read(serviceId: string): readonly TaskUsageJson[] {
    const now = this.#clock.now();
    this.#leaseEndsAt = now + samplingLeaseMs;
    if (this.#history === null) {
      this.#history = new UsageHistory();
      void this.#sample(this.#history, firstIntervalMs);
    }
    return this.#history.read(serviceId, now);
  }

  stop(): void {
    this.#cancel();
    this.#history = null;
  }

  async #sample(history: UsageHistory, intervalMs: number): Promise<void> {
    // If the engine is unavailable or a container exits, the chart has a gap.
    for (const { id, state, labels } of await this.#containers.list().catch(() => [])) {
      const taskId = labels["com.docker.swarm.task.id"];
      const serviceId = labels["com.docker.swarm.service.id"];
      if (state !== "running" || taskId === undefined || serviceId === undefined) continue;
      const usage = await this.#containers.control.usage(id).catch(() => null);
      if (usage === null) continue;
      const { readAtMs: atMs, cpu, memory } = usage;
      const memoryBytes = Math.max(0, memory.usageBytes - memory.inactiveFileBytes);
      history.record({ taskId, serviceId, atMs, cpuNs: cpu.totalNs, memoryBytes });
    }
    if (history !== this.#history) return;
    const now = this.#clock.now();
    history.expire(now);
    this.#cancel = this.#clock.wakeAt(after(now, intervalMs), () => {
      if (this.#clock.now() > this.#leaseEndsAt) this.stop();
      else void this.#sample(history, usageSampleIntervalMs);
    });
  }
}

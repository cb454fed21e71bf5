/** The steps that a running daemon takes when its host shuts down. See docs/reference/failover.md. */
import { gracePeriodMs } from "../engine/containers/stopper.ts";
import type { Engine } from "../engine/engine.ts";
import { type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Manager } from "../manager/manager.ts";
import { chooseSuccessor } from "../manager/raft-membership.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { Container } from "../model/container.ts";
import { pollUntil } from "../worker/poll.ts";

/** The maximum grace period of a container. TimeoutStopSec in the systemd units must exceed it. */
const graceMsMax = 600_000;
/** How long stopping may take in addition to the longest grace period. */
const stopMarginMs = 20_000;
/**
 * The timeout for transferring Raft leadership, and for waiting on container starts in progress.
 */
const stepTimeoutMs = 5_000;

export function shutdownGraceMs(container: Pick<Container, "stopTimeoutSeconds">): number {
  return Math.min(gracePeriodMs(container), graceMsMax);
}

export interface HostShutdownDependencies {
  readonly engine: Pick<Engine, "blockStarts" | "list" | "stop">;
  readonly swarm: Pick<SwarmNode, "hostShutdown" | "managerOrNull">;
  /** The node's HTTP proxy. */
  readonly proxy?: { shutDown(): Promise<void> };
  readonly clock: Clock;
  readonly log: Log;
}

export class NodeShutdown {
  readonly #dependencies: HostShutdownDependencies;
  readonly #clock: Clock;
  #shutdownPromise: Promise<void> | null = null;

  constructor(dependencies: HostShutdownDependencies) {
    this.#dependencies = dependencies;
    this.#clock = monotonic(dependencies.clock);
  }

  /** Takes the node out of service until the daemon restarts. Rejects if a container is still running. */
  run(): Promise<void> {
    this.#shutdownPromise ??= this.#shutDown();
    return this.#shutdownPromise;
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    if (this.#shutdownPromise === null) return [];
    return [
      "WARNING: The host is shutting down, so this node starts no containers. To return it to service, restart the daemon.",
    ];
  }

  async #shutDown(): Promise<void> {
    const { engine, swarm, log } = this.#dependencies;
    log.info({}, "the host is shutting down; handing over tasks and stopping containers");
    const startsFinished = this.#waitAtMost(engine.blockStarts(), stepTimeoutMs);
    await this.#transferLeadership(swarm.managerOrNull());
    await swarm.hostShutdown()?.handOver();
    await startsFinished;

    const running = await this.#listRunning();
    const graceMs = running.reduce(
      (longest, container) => Math.max(longest, shutdownGraceMs(container)),
      0,
    );
    const timeoutMs = graceMs + stopMarginMs;
    const standalone = running.filter(({ host }) => host !== undefined);
    await Promise.all([
      swarm.hostShutdown()?.stopTasks(timeoutMs),
      this.#waitAtMost(this.#stopContainers(standalone, shutdownGraceMs), timeoutMs),
    ]);
    // Stop the containers that started late, exceeded the maximum grace period, or belong to no
    // known task.
    const remaining = await this.#listRunning();
    const lastGraceMs = (container: Container) => Math.min(gracePeriodMs(container), stepTimeoutMs);
    await this.#waitAtMost(this.#stopContainers(remaining, lastGraceMs), stopMarginMs);
    await this.#waitAtMost(
      this.#dependencies.proxy?.shutDown() ?? Promise.resolve(),
      2 * stepTimeoutMs,
    );
    // This manager may have been elected again in the meantime.
    await this.#transferLeadership(swarm.managerOrNull());

    const names = (await this.#listRunning()).map(({ name }) => name);
    if (names.length > 0) {
      throw failure("internal", `these containers did not stop: ${names.join(", ")}`);
    }
    log.info({}, "all containers have stopped; the host can shut down");
  }

  async #listRunning(): Promise<readonly Container[]> {
    return (await this.#dependencies.engine.list()).filter(({ state }) => state === "running");
  }

  async #stopContainers(
    containers: readonly Container[],
    graceMs: (container: Container) => number,
  ): Promise<void> {
    const { engine, log } = this.#dependencies;
    await Promise.all(
      containers.map((container) =>
        engine.stop(container.id, graceMs(container)).catch((error: unknown) => {
          log.error(
            { id: container.id, error: errorMessage(error) },
            "stopping a container failed",
          );
        }),
      ),
    );
  }

  async #transferLeadership(manager: Manager | null): Promise<void> {
    if (manager === null || !manager.raft.isLeader()) return;
    const { raft, store } = manager;
    const to = chooseSuccessor(store.view(), raft.status());
    if (to === null) return;
    raft.transferLeadership(to);
    const hasNewLeader = () => ![null, raft.status().id].includes(raft.status().leader);
    if (await pollUntil(this.#clock, hasNewLeader, stepTimeoutMs)) {
      this.#dependencies.log.info(
        { leader: manager.leaderAddress() },
        "transferred the Raft leadership",
      );
    } else {
      this.#dependencies.log.warn({ to }, "the Raft leadership could not be transferred");
    }
  }

  /** Waits for work that never rejects, but no longer than the timeout. */
  async #waitAtMost(work: Promise<void>, timeoutMs: number): Promise<void> {
    let isDone = false;
    void work.then(() => {
      isDone = true;
    });
    await pollUntil(this.#clock, () => isDone, timeoutMs);
  }
}

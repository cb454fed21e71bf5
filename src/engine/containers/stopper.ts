/**
 * Stops a container: sends its stop signal, kills it after the grace period, and waits for it to
 * exit.
 */
import { after, type Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { signalNumber } from "../../lib/signals.ts";
import type { Container } from "../../model/container.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";
import { shortIdDigits } from "./request.ts";
import type { ContainerTable, Entry } from "./table.ts";

/** How long to wait for a container to exit after SIGKILL. */
const killTimeoutMs = 10_000;

export interface StopperOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly clock: Clock;
}

/** Returns the container's grace period. A negative stop timeout waits without limit, as in Docker. */
export function gracePeriodMs({
  stopTimeoutSeconds,
}: Pick<Container, "stopTimeoutSeconds">): number {
  return stopTimeoutSeconds < 0 ? Number.POSITIVE_INFINITY : stopTimeoutSeconds * 1_000;
}

export class Stopper {
  readonly #options: StopperOptions;

  constructor(options: StopperOptions) {
    this.#options = options;
  }

  /**
   * Stops a container, or does nothing if it is not running. A null `graceMs` or `signal` selects
   * the container's own setting.
   */
  async stop(id: string, graceMs: number | null, signal: string | null): Promise<void> {
    if (await this.#terminate(id, graceMs, signal)) this.#options.table.publish(id, "stop", {});
  }

  /** Kills a container immediately. As in Docker, no `stop` event is published. */
  async kill(id: string): Promise<void> {
    await this.#terminate(id, 0, null);
  }

  /** Signals the container and waits for it to exit. Returns false if it was not running. */
  async #terminate(id: string, graceMs: number | null, signal: string | null): Promise<boolean> {
    const entry = this.#options.table.find(id);
    if (entry === undefined || entry.exit !== null || entry.container.state !== "running") {
      return false;
    }
    const effectiveGraceMs = graceMs ?? gracePeriodMs(entry.container);
    if (effectiveGraceMs > 0)
      await this.#signal(entry, signal ?? entry.container.stopSignal, false);
    if (effectiveGraceMs > 0 && (await this.#exitsWithin(entry, effectiveGraceMs))) return true;
    await this.#signal(entry, "SIGKILL", true);
    if (!(await this.#exitsWithin(entry, killTimeoutMs))) {
      throw failure(
        "unavailable",
        `stopping container ${id.slice(0, shortIdDigits)}: it did not exit within ${killTimeoutMs} ms after SIGKILL; a process may be stuck in the kernel`,
      );
    }
    return true;
  }

  async #signal(entry: Entry, signal: string, allProcesses: boolean): Promise<void> {
    const { native, table } = this.#options;
    const containerId = entry.container.id;
    try {
      await native.call("kill", { containerId, signal, all: allProcesses });
      table.publish(containerId, "kill", { signal: String(signalNumber(signal)) });
      if (entry.container.paused) {
        // A paused process handles the signal only once it is resumed.
        await native.call("resume", { containerId });
        table.change(entry, { paused: false });
      }
    } catch (error) {
      // The container has exited in the meantime. A separate event reports its exit.
      if (!isNativeError(error, "not-found") && !isNativeError(error, "conflict")) throw error;
    }
  }

  async #exitsWithin(entry: Entry, durationMs: number): Promise<boolean> {
    const { clock, table } = this.#options;
    const timeout = new AbortController();
    const cancel = clock.wakeAt(after(clock.now(), durationMs), () => timeout.abort());
    try {
      await table.waitUntil(entry.container.id, timeout.signal, ({ exit }) => exit);
      return true;
    } catch {
      // A container that was removed concurrently also counts as exited.
      return !timeout.signal.aborted;
    } finally {
      cancel();
    }
  }
}

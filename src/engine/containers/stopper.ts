/** Stopping a container: it is asked with a signal, killed when it takes too long, and its end is waited for. */
import { after, type Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { signalNumber } from "../../lib/signals.ts";
import type { Container } from "../../model/container.ts";
import { isNative, type NativeCore } from "../native-core.ts";
import { shortIdDigits } from "./request.ts";
import type { ContainerTable, Entry } from "./table.ts";

/** How long a container may take to end after SIGKILL, in milliseconds. */
const killTimeoutMs = 10_000;

export interface StopperOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly clock: Clock;
}

/** Returns the container's grace period. A negative stop timeout waits without limit, as in Docker. */
export function ownGraceMs({ stopTimeoutSeconds }: Pick<Container, "stopTimeoutSeconds">): number {
  return stopTimeoutSeconds < 0 ? Number.POSITIVE_INFINITY : stopTimeoutSeconds * 1_000;
}

export class Stopper {
  readonly #options: StopperOptions;

  constructor(options: StopperOptions) {
    this.#options = options;
  }

  /** Null: the container's own signal and grace. One that does not run is left alone. */
  async stop(id: string, graceMs: number | null, signal: string | null): Promise<void> {
    if (await this.#end(id, graceMs, signal)) this.#options.table.publish(id, "stop", {});
  }

  /** Ends it at once. Nobody is told that it was stopped, as in docker. */
  async kill(id: string): Promise<void> {
    await this.#end(id, 0, null);
  }

  /** False: it did not run. */
  async #end(id: string, graceMs: number | null, signal: string | null): Promise<boolean> {
    const entry = this.#options.table.find(id);
    if (entry === undefined || entry.exit !== null || entry.container.state !== "running") {
      return false;
    }
    const grace = graceMs ?? ownGraceMs(entry.container);
    if (grace > 0) await this.#signal(entry, signal ?? entry.container.stopSignal, false);
    if (grace > 0 && (await this.#endsWithin(entry, grace))) return true;
    await this.#signal(entry, "SIGKILL", true);
    if (!(await this.#endsWithin(entry, killTimeoutMs))) {
      throw failure(
        "unavailable",
        `stopping container ${id.slice(0, shortIdDigits)}: it did not end ${killTimeoutMs} ms after SIGKILL; a process may hang in the kernel`,
      );
    }
    return true;
  }

  async #signal(entry: Entry, signal: string, all: boolean): Promise<void> {
    const { native, table } = this.#options;
    const containerId = entry.container.id;
    try {
      await native.call("kill", { containerId, signal, all });
      table.publish(containerId, "kill", { signal: String(signalNumber(signal)) });
      if (entry.container.paused) {
        // A paused process handles the signal only once it is resumed.
        await native.call("resume", { containerId });
        table.change(entry, { paused: false });
      }
    } catch (error) {
      // Ended in the meantime: its exit is told in its own event.
      if (!isNative(error, "not-found") && !isNative(error, "conflict")) throw error;
    }
  }

  async #endsWithin(entry: Entry, durationMs: number): Promise<boolean> {
    const { clock, table } = this.#options;
    const late = new AbortController();
    const cancel = clock.wakeAt(after(clock.now(), durationMs), () => late.abort());
    try {
      await table.until(entry.container.id, late.signal, ({ exit }) => exit);
      return true;
    } catch {
      // Removed by somebody else is ended, too.
      return !late.signal.aborted;
    } finally {
      cancel();
    }
  }
}

/**
 * Sets the deadlines that a container's monitor enforces, even while the daemon and the core are
 * not running: the end of a pause, and the end of a lease.
 */
import { failure } from "../../lib/errors.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";
import type { ContainerTable, Entry } from "./table.ts";

export class ContainerDeadlines {
  readonly #native: NativeCore;
  readonly #table: ContainerTable;
  /** The containers whose latest pause was ended by the monitor. */
  readonly #endedPauses = new WeakSet<Entry>();

  constructor(native: NativeCore, table: ContainerTable) {
    this.#native = native;
    this.#table = table;
  }

  /**
   * Returns the time on CLOCK_BOOTTIME, in ms. Rejects with "failed-precondition" if the core is
   * too old to support deadlines.
   */
  async bootTimeMs(): Promise<number> {
    try {
      return (await this.#native.call("boot-time", {})).nowMs;
    } catch (error) {
      if (!isNativeError(error, "invalid")) throw error;
      throw failure(
        "failed-precondition",
        "the running shoal-core is from an earlier release and cannot enforce deadlines; install shoald and shoal-core from the same release",
      );
    }
  }

  /**
   * Pauses a running container for at most `durationMs`. If the monitor has already ended the
   * pause, `unpause` rejects. A container whose monitor is too old is not paused.
   */
  async pauseFor(id: string, durationMs: number): Promise<void> {
    const entry = this.#table.require(id);
    // An older core would ignore the time limit, so check its version first.
    await this.bootTimeMs();
    this.#endedPauses.delete(entry);
    await this.#native.call("pause", { containerId: id, resumeAfterMs: Math.ceil(durationMs) });
    // The event that ends a very short pause can arrive before the response.
    this.#table.change(entry, { paused: !this.#endedPauses.has(entry) });
    this.#table.publish(id, "pause", {});
  }

  /** Records that the monitor has ended a pause. */
  handlePauseExpired(id: string): void {
    const entry = this.#table.find(id);
    if (entry === undefined) return;
    this.#endedPauses.add(entry);
    this.#table.change(entry, { paused: false });
    this.#table.publish(id, "unpause", {});
  }

  /**
   * Sets or extends a container's lease. The monitor kills the container at `deadlineMs` on the
   * clock of `bootTimeMs`, and sends its stop signal `graceMs` earlier. Rejects with "conflict" if
   * the container has exited or its lease has expired.
   */
  async renewLease(id: string, deadlineMs: number, graceMs: number): Promise<void> {
    await this.#native.call("lease", {
      containerId: id,
      deadlineMs: Math.floor(deadlineMs),
      graceMs: Math.floor(graceMs),
      stopSignal: this.#table.require(id).container.stopSignal,
    });
  }
}

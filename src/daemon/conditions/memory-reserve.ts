/** Keeps a part of the node's memory for the host, by limiting the parent cgroup of the containers. */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { type HostSupplies, readText } from "./host-supplies.ts";

const mebibyte = 1024 * 1024;

/** Returns the memory that is left for containers. `configuredBytes` is `--system-reserved-memory`. */
export function containerMemory(capacityBytes: number, configuredBytes: number | null): number {
  const byDefault = Math.min(Math.max(capacityBytes / 20, 256 * mebibyte), capacityBytes / 4);
  // The kernel rounds a limit to whole pages, and it is read back to recognize it.
  return Math.floor((capacityBytes - (configuredBytes ?? byDefault)) / mebibyte) * mebibyte;
}

export class MemoryReserve {
  /** The memory that all containers may use together. */
  readonly containerBytes: number;
  readonly #limit: number;
  readonly #supplies: HostSupplies;
  /** Holds the limit that this node has set. Like the cgroup, it lasts until the next boot. */
  readonly #markerPath: string;
  readonly #log: Log;
  #isSettled = false;

  /** Throws if the configured reserve leaves no memory. */
  constructor(
    supplies: HostSupplies,
    { execRoot, reservedMemoryBytes }: { execRoot: string; reservedMemoryBytes: number | null },
    log: Log,
  ) {
    const capacity = supplies.memoryCapacity();
    const isOff = reservedMemoryBytes === 0;
    this.containerBytes = isOff ? capacity : containerMemory(capacity, reservedMemoryBytes);
    if (this.containerBytes <= 0) {
      throw failure(
        "invalid",
        `system-reserved-memory ${reservedMemoryBytes}: the node has only ${capacity} bytes of memory; use a smaller size`,
      );
    }
    this.#limit = isOff ? Number.POSITIVE_INFINITY : this.containerBytes;
    this.#supplies = supplies;
    this.#markerPath = join(execRoot, "memory-limit");
    this.#log = log;
  }

  /** Call it periodically, because the cgroup appears with the first container. */
  enforce(): void {
    const cgroups = this.#supplies.memoryCgroups;
    if (this.#isSettled || cgroups === null) return;
    const path = this.#supplies.memoryLimitPath(cgroups.containers);
    if (!existsSync(path)) return;
    const current = this.#supplies.memoryLimit(cgroups.containers);
    const isOperators = Number.isFinite(current) && readText(this.#markerPath) !== String(current);
    // A limit below the current use would kill containers, so it waits until they use less.
    if (!isOperators && this.#supplies.memoryInUse(cgroups.containers) > 0.9 * this.#limit) return;
    this.#isSettled = true;
    if (isOperators || current === this.#limit) return;
    try {
      writeFileSync(this.#markerPath, String(this.#limit));
      const none = cgroups.isV2 ? "max" : "-1";
      writeFileSync(path, Number.isFinite(this.#limit) ? String(this.#limit) : none);
    } catch (error) {
      this.#log.warn({ path, error: errorMessage(error) }, "reserving memory for the host failed");
    }
  }
}

/**
 * The engine's in-memory table of containers, with support for waiting until a container changes.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { containerEvent, type EventLog } from "../event-log.ts";

export interface ContainerExit {
  readonly exitCode: number;
  /** False if the real exit code could not be determined. */
  readonly known: boolean;
  readonly oomKilled: boolean;
  /** After an OOM kill, whether the container had reached its own limit. Absent if that is unknown. */
  readonly atMemoryLimit?: boolean;
  readonly finishedAt: InstantMs;
  /** The reason why the container failed to start, or an empty string if it started. */
  readonly error: string;
  /** True if the monitor stopped the container because its lease was not renewed. */
  readonly leaseExpired?: true;
}
export interface Entry {
  container: Container;
  /** Whether the container exists in the core. */
  existsInCore: boolean;
  /** The number of operations in flight. The core's container list may not reflect them yet. */
  operationsInFlight: number;
  exit: ContainerExit | null;
  /** Whether the record is being removed, in which case it must not be written again. */
  removing: boolean;
  /** Whether a client has attached since the daemon started. */
  hasHadClient?: true;
  /** The callbacks that run at every change. */
  readonly watchers: Set<() => void>;
}

export class ContainerTable {
  readonly #events: EventLog;
  readonly #entries = new Map<string, Entry>();

  constructor(events: EventLog) {
    this.#events = events;
  }

  add(container: Container): Entry {
    const exit: ContainerExit | null =
      container.state === "exited"
        ? {
            exitCode: container.exitCode,
            known: true,
            oomKilled: container.oomKilled,
            finishedAt: container.finishedAt ?? container.createdAt,
            error: container.error,
            ...(container.leaseExpired && { leaseExpired: true }),
          }
        : null;
    const entry: Entry = {
      container,
      existsInCore: exit !== null,
      operationsInFlight: 0,
      exit,
      removing: false,
      watchers: new Set(),
    };
    this.#entries.set(container.id, entry);
    return entry;
  }

  find(id: string): Entry | undefined {
    return this.#entries.get(id);
  }

  require(id: string): Entry {
    const entry = this.#entries.get(id);
    if (entry === undefined) throw noSuchContainer(id);
    return entry;
  }

  entries(): readonly Entry[] {
    return [...this.#entries.values()];
  }

  containers(): readonly Container[] {
    return this.entries().map((entry) => entry.container);
  }

  /** Updates the entry's container and notifies its watchers. */
  change(entry: Entry, changes: Partial<Container>): void {
    entry.container = { ...entry.container, ...changes };
    this.notify(entry);
  }

  notify(entry: Entry): void {
    for (const watcher of [...entry.watchers]) watcher();
  }

  drop(entry: Entry): void {
    const { id } = entry.container;
    if (this.#entries.get(id) === entry) this.#entries.delete(id);
    this.notify(entry);
  }

  /**
   * Calls `check` now and at every change, and resolves with its first non-null result. Rejects
   * with "not-found" if the container is removed first.
   */
  async waitUntil<T>(
    id: string,
    signal: AbortSignal,
    check: (entry: Entry) => T | null,
  ): Promise<T> {
    const entry = this.require(id);
    signal.throwIfAborted();
    return await new Promise<T>((resolve, reject) => {
      const cleanUp = () => {
        entry.watchers.delete(onChange);
        signal.removeEventListener("abort", onAbort);
      };
      const onChange = () => {
        const result = check(entry);
        if (result === null && this.#entries.get(id) === entry) return;
        cleanUp();
        if (result === null) reject(noSuchContainer(id));
        else resolve(result);
      };
      const onAbort = () => {
        cleanUp();
        reject(signal.reason);
      };
      entry.watchers.add(onChange);
      signal.addEventListener("abort", onAbort, { once: true });
      onChange();
    });
  }

  publish(id: string, action: string, attributes: Readonly<Record<string, string>>): void {
    const container = this.#entries.get(id)?.container;
    if (container !== undefined)
      this.#events.publish(containerEvent(container, action, attributes));
  }
}

function noSuchContainer(id: string): Error {
  return failure("not-found", `No such container: ${id}`);
}

/** The containers that the engine knows, and who waits for a change of one. */
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { containerEvent, type EventLog } from "../event-log.ts";

export interface ContainerExit {
  readonly exitCode: number;
  /** False when nobody could know the code. */
  readonly known: boolean;
  readonly oomKilled: boolean;
  readonly finishedAt: InstantMs;
  /** Why it never started; empty otherwise. */
  readonly error: string;
}
export interface Entry {
  container: Container;
  /** The core has it. */
  made: boolean;
  /** Steps under way; the core's list may not know of them yet. */
  busy: number;
  exit: ContainerExit | null;
  /** Its record is going: nothing is written to it any more. */
  removing: boolean;
  /** Told at every change. */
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
          }
        : null;
    const entry: Entry = {
      container,
      made: exit !== null,
      busy: 0,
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

  /** Changes the entry's container, and tells its waiters. */
  change(entry: Entry, changes: Partial<Container>): void {
    entry.container = { ...entry.container, ...changes };
    this.tell(entry);
  }

  tell(entry: Entry): void {
    for (const watcher of [...entry.watchers]) watcher();
  }

  drop(entry: Entry): void {
    const { id } = entry.container;
    if (this.#entries.get(id) === entry) this.#entries.delete(id);
    this.tell(entry);
  }

  /** Waits until `look` finds something; it looks at every change. Rejects not-found when the container is removed before. */
  async until<T>(id: string, signal: AbortSignal, look: (entry: Entry) => T | null): Promise<T> {
    const entry = this.require(id);
    signal.throwIfAborted();
    return await new Promise<T>((resolve, reject) => {
      const end = () => {
        entry.watchers.delete(changed);
        signal.removeEventListener("abort", aborted);
      };
      const changed = () => {
        const found = look(entry);
        if (found === null && this.#entries.get(id) === entry) return;
        end();
        if (found === null) reject(noSuchContainer(id));
        else resolve(found);
      };
      const aborted = () => {
        end();
        reject(signal.reason);
      };
      entry.watchers.add(changed);
      signal.addEventListener("abort", aborted, { once: true });
      changed();
    });
  }

  publish(id: string, action: string, more: Readonly<Record<string, string>>): void {
    const container = this.#entries.get(id)?.container;
    if (container !== undefined) this.#events.publish(containerEvent(container, action, more));
  }
}

function noSuchContainer(id: string): Error {
  return failure("not-found", `No such container: ${id}`);
}

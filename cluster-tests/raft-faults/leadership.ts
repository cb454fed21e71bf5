/**
 * Tracks the leader of each term from the daemons' logs. This is used to target faults, to collect
 * statistics, and to detect two leaders in one term.
 */
import type { FaultyManager } from "./manager.ts";

/** The interval for polling the logs, in milliseconds. */
const lookMs = 100;

export class Leadership {
  readonly #managers: readonly FaultyManager[];
  readonly #violation: (text: string) => void;
  /** The managers that were the leader in each term. */
  readonly #leaders: Map<number, Set<number>> = new Map();
  #leading: { readonly term: number; readonly index: number } | null = null;
  /** The number of membership changes that leaders have proposed, by kind. */
  readonly #proposed: Map<string, number> = new Map();
  #timer: NodeJS.Timeout | null = null;
  #looking: Promise<void> = Promise.resolve();

  constructor(managers: readonly FaultyManager[], violation: (text: string) => void) {
    this.#managers = managers;
    this.#violation = violation;
  }

  start(): void {
    this.#timer = setInterval(() => {
      this.#looking = this.#looking.then(() => this.#look());
    }, lookMs);
  }

  /** Reads the logs one last time and stops. */
  async stop(): Promise<void> {
    if (this.#timer !== null) clearInterval(this.#timer);
    await this.#looking;
    await this.#look();
  }

  /** Returns the current leader according to the logs. */
  current(): FaultyManager | null {
    const leader = this.#leading === null ? undefined : this.#managers[this.#leading.index];
    return leader?.node.isRunning === true ? leader : null;
  }

  /** The number of terms that had a leader. */
  get terms(): number {
    return this.#leaders.size;
  }

  proposed(kind: string): number {
    return this.#proposed.get(kind) ?? 0;
  }

  async #look(): Promise<void> {
    for (const manager of this.#managers) {
      for (const line of await manager.newLines()) this.#take(manager, line);
    }
  }

  #take(manager: FaultyManager, line: string): void {
    if (line.includes('"raft membership change proposed"')) {
      for (const [, kind = ""] of line.matchAll(/"kind":"([a-z-]+)"/g))
        this.#proposed.set(kind, this.proposed(kind) + 1);
    }
    if (!line.includes('"leadership changed"')) return;
    const { term, leading } = JSON.parse(line) as { term: number; leading: boolean };
    if (!leading) {
      if (this.#leading?.index === manager.index) this.#leading = null;
      return;
    }
    const leaders = this.#leaders.get(term) ?? new Set();
    leaders.add(manager.index);
    this.#leaders.set(term, leaders);
    if (leaders.size > 1)
      this.#violation(`managers ${[...leaders].map((index) => index + 1)} all led in term ${term}`);
    if (this.#leading === null || this.#leading.term <= term)
      this.#leading = { term, index: manager.index };
  }
}

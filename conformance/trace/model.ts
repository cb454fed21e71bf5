/** A model of the cluster in a trace. Each peer and its log are reconstructed event by event. */

import { TRACE_NONE } from "../../src/raft/trace-events.ts";
import type { PeerId } from "../../src/raft/types.ts";

/**
 * A log entry. All logs that contain it share this object, and `before` links it to the preceding
 * entries.
 */
export interface TracedEntry {
  readonly index: number;
  readonly term: number;
  readonly before: TracedEntry | null;
  /** True if the entry changes the membership. */
  readonly config: boolean;
  /** True for a bootstrap entry, which predates the trace. */
  readonly boot: boolean;
  /**
   * The incoming voters after this entry. It is null for bootstrap entries, whose voters are
   * unknown, and for entries that do not change the membership.
   */
  voters: readonly PeerId[] | null;
}

export type Conf = readonly [readonly PeerId[], readonly PeerId[]];

/** The state that a Ready requested to be saved. */
export interface Save {
  readonly term: number;
  readonly vote: PeerId;
  readonly commit: number;
  readonly last: TracedEntry | null;
}

/** The expected response to a received append, heartbeat or snapshot. */
export interface Answer {
  readonly to: PeerId;
  readonly type: "MsgAppResp" | "MsgHeartbeatResp";
  readonly reject: boolean;
  readonly index: number;
}

/** An entry that a leader has announced but that has not appeared in its log yet. */
export interface PendingEntry {
  readonly config: boolean;
  readonly voters: readonly PeerId[] | null;
}

export class Server {
  readonly id: PeerId;
  term = 0;
  vote: PeerId = TRACE_NONE;
  role: "follower" | "candidate" | "leader" = "follower";
  log: TracedEntry[] = [];
  commit = 0;
  conf: Conf = [[], []];
  /** The index of the last applied config entry. */
  appliedConf = 0;
  /**
   * True until the peer's first Ready and message. Until then, it may still receive its bootstrap
   * log.
   */
  booting = true;
  /**
   * True after a restart, when the applied config entries must be inferred from the following
   * events.
   */
  confFromAfar = false;
  /** True if a snapshot was restored but its membership has not been applied yet. */
  restored = false;
  /** The log length at the last Ready, which is an upper bound on what is durable. */
  durable = 0;
  /** The saves of the most recent Ready values, oldest first. */
  saves: Save[] = [];
  /** For a candidate, the peers that granted their vote. */
  granted: Set<PeerId> = new Set();
  /** For a leader, the index that each peer has acknowledged. */
  match: Map<PeerId, number> = new Map();
  pendingEntries: PendingEntry[] = [];
  pendingConf: readonly PeerId[] | null = null;
  answer: Answer | null = null;

  constructor(id: PeerId) {
    this.id = id;
  }

  get last(): TracedEntry | null {
    return this.log.at(-1) ?? null;
  }

  get lastTerm(): number {
    return this.last?.term ?? 0;
  }

  /** Returns the entry at the 1-based `index`, or null if there is none. */
  at(index: number): TracedEntry | null {
    return this.log[index - 1] ?? null;
  }

  termAt(index: number): number | null {
    return index === 0 ? 0 : (this.at(index)?.term ?? null);
  }

  /** Returns true if a committed membership change has not been applied yet. */
  hasUnappliedConf(): boolean {
    if (this.confFromAfar || this.restored || this.pendingConf !== null) return true;
    return this.nextConf() !== null;
  }

  /** Returns the first committed config entry that has not been applied. */
  nextConf(): TracedEntry | null {
    return this.confAfter(this.appliedConf, () => true);
  }

  /** Returns the last committed config entry. */
  lastConf(): TracedEntry | null {
    for (let index = this.commit; index > 0; index -= 1) {
      const entry = this.at(index);
      if (entry?.config === true) return entry;
    }
    return null;
  }

  /** Returns the first committed config entry after index `after` that matches `wanted`. */
  confAfter(after: number, wanted: (entry: TracedEntry) => boolean): TracedEntry | null {
    for (let index = after + 1; index <= this.commit; index += 1) {
      const entry = this.at(index);
      if (entry?.config === true && wanted(entry)) return entry;
    }
    return null;
  }
}

export class TracedCluster {
  readonly servers: Map<PeerId, Server> = new Map();
  /** Every entry that was ever created, by index and term. */
  readonly #entries = new Map<string, TracedEntry>();
  readonly #votes = new Map<string, PeerId>();
  readonly #leaders = new Map<number, PeerId>();
  termMax = 0;

  /**
   * Creates an entry that follows `before`. Returns null if another entry has the same index and
   * term.
   */
  create(
    before: TracedEntry | null,
    term: number,
    made: PendingEntry,
    boot = false,
  ): TracedEntry | null {
    const index = (before?.index ?? 0) + 1;
    const key = `${index} ${term}`;
    if (this.#entries.has(key)) return null;
    const entry: TracedEntry = { index, term, before, boot, ...made };
    this.#entries.set(key, entry);
    return entry;
  }

  /** Returns the bootstrap entries 1 to `count` of `term`, which all peers share. */
  bootLog(count: number, term: number): TracedEntry[] {
    const log: TracedEntry[] = [];
    for (let index = 1; index <= count; index += 1) {
      const known = this.#entries.get(`${index} ${term}`);
      const entry =
        known ?? this.create(log.at(-1) ?? null, term, { config: true, voters: null }, true);
      if (entry !== null) log.push(entry);
    }
    return log;
  }

  /**
   * Records a counted vote. Returns false if a different vote from `voter` was counted in that
   * term.
   */
  noteVote(voter: PeerId, term: number, candidate: PeerId): boolean {
    return noteOnce(this.#votes, `${term} ${voter}`, candidate);
  }

  /** Records a leader. Returns false if the term ever had a different leader. */
  noteLeader(term: number, leader: PeerId): boolean {
    return noteOnce(this.#leaders, term, leader);
  }
}

function noteOnce<K>(map: Map<K, PeerId>, key: K, value: PeerId): boolean {
  const before = map.get(key);
  if (before === undefined) map.set(key, value);
  return before === undefined || before === value;
}

/** Returns the log that ends with `last`. */
export function logUpTo(last: TracedEntry | null): TracedEntry[] {
  const log: TracedEntry[] = [];
  for (let entry = last; entry !== null; entry = entry.before) log.push(entry);
  return log.reverse();
}

/**
 * Returns true if `ids` selects a majority of each non-empty voter set in `conf`. A configuration
 * without voters has no quorum.
 */
export function isQuorum(conf: Conf, ids: (id: PeerId) => boolean): boolean {
  if (conf[0].length === 0) return false;
  return conf.every((half) => half.length === 0 || half.filter(ids).length * 2 > half.length);
}

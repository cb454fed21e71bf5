/**
 * Checks the safety of Raft and the store by observing them from outside: each term has at most one
 * leader, all managers apply the same history, and no acknowledged write is lost.
 */
import type { Entry, Membership, Message, PeerId, RaftStatus } from "../../src/raft/types.ts";
import type { Committed, EntryBody, Store } from "../../src/store/types.ts";
import { encode } from "../../src/wire/codec.ts";
import type { SaveChange, SimDisk } from "../disk.ts";
import type { World } from "../world.ts";
import type { RowChecker } from "./rows.ts";

/** The number of log entries between two comparisons of state digests. */
const digestInterval = 16;
/**
 * How many recent memberships are accepted for the majority check. The membership may change
 * between an entry's commit and its first application.
 */
const recentMembershipsMax = 6;

interface SavedHardState {
  incarnation: number;
  term: number;
  vote: PeerId | null;
  commit: number;
}

export class SafetyChecker {
  readonly #world: World;
  readonly #rows: RowChecker;
  readonly #leaders = new Map<number, PeerId>();
  readonly #saved = new Map<SimDisk, SavedHardState>();
  /** Every entry that was ever written to any disk, keyed by `index/term`. */
  readonly #entries = new Map<string, Entry>();
  readonly #termsByIndex = new Map<number, readonly number[]>();
  readonly #history = new Map<number, string>();
  readonly #digests = new Map<number, string>();
  readonly #acknowledged = new Map<string, number>();
  #memberships: Membership[] = [];
  #isRetired = false;
  #highestSavedTerm = 0;
  /** The highest index that any manager has applied. */
  highestAppliedIndex = 0;
  /** The highest index that was acknowledged to a client. */
  acknowledgedIndex = 0;
  /** Returns each disk with the Raft peer that currently owns it. */
  getDisks: () => readonly { readonly raftId: PeerId | null; readonly disk: SimDisk }[] = () => [];
  /** Returns the memberships that the running managers have applied. */
  memberships: () => readonly Membership[] = () => [];
  getStatus: (raftId: PeerId) => RaftStatus | null = () => null;

  constructor(world: World, rows: RowChecker) {
    this.#world = world;
    this.#rows = rows;
  }

  get isRetired(): boolean {
    return this.#isRetired;
  }

  /** Ends the checks of Raft and of the rows, because a recovery replaces the history. */
  retire(): void {
    this.#isRetired = true;
  }

  /**
   * Checks election safety and leader completeness when a leader sends its first message of a term.
   */
  sent(message: Message): void {
    if (this.#isRetired) return;
    if (message.kind !== "append" && message.kind !== "heartbeat" && message.kind !== "snapshot") {
      return;
    }
    const leader = this.#leaders.get(message.term);
    if (leader === message.from) return;
    if (leader !== undefined) {
      this.#world.fail(`term ${message.term} has two leaders: ${leader} and ${message.from}`);
      return;
    }
    this.#leaders.set(message.term, message.from);
    // A late vote can elect a leader after a later term has committed entries, which it need not have.
    if (message.term < this.#highestSavedTerm) return;
    const status = this.getStatus(message.from);
    if (status !== null && status.lastIndex < this.highestAppliedIndex) {
      this.#world.fail(
        `${message.from} leads term ${message.term} with a log up to ${status.lastIndex}, but ${this.highestAppliedIndex} is applied elsewhere`,
      );
    }
  }

  /**
   * Checks a save that became durable: there is one vote per term, the term and commit index never
   * decrease, and logs match.
   */
  saved(disk: SimDisk, change: SaveChange): void {
    if (this.#isRetired) return;
    const recorded = this.#saved.get(disk);
    const before =
      recorded?.incarnation === disk.incarnation
        ? recorded
        : { incarnation: disk.incarnation, term: 0, vote: null, commit: 0 };
    this.#saved.set(disk, before);
    const hardState = change.hardState;
    if (hardState !== null) {
      this.#highestSavedTerm = Math.max(this.#highestSavedTerm, hardState.term);
      if (hardState.term < before.term || hardState.commit < before.commit) {
        this.#world.fail(
          `a disk regressed from term ${before.term}, commit ${before.commit} to ${hardState.term}, ${hardState.commit}`,
        );
      }
      if (
        hardState.term === before.term &&
        before.vote !== null &&
        hardState.vote !== before.vote
      ) {
        this.#world.fail(
          `two votes in term ${hardState.term}: ${before.vote} and ${hardState.vote}`,
        );
      }
      Object.assign(before, {
        term: hardState.term,
        vote: hardState.vote,
        commit: hardState.commit,
      });
    }
    for (const entry of change.entries) {
      const key = `${entry.index}/${entry.term}`;
      const other = this.#entries.get(key);
      if (other === undefined) {
        this.#entries.set(key, entry);
        this.#termsByIndex.set(entry.index, [
          ...(this.#termsByIndex.get(entry.index) ?? []),
          entry.term,
        ]);
      } else if (other.kind !== entry.kind || !sameBytes(other.data, entry.data)) {
        this.#world.fail(`two different entries ${key}`);
      }
    }
  }

  /**
   * Checks that all managers apply the same entry at each index, and that their state machines are
   * equal.
   */
  applied(host: string, index: number, body: EntryBody, committed: Committed, store: Store): void {
    if (this.#isRetired) return;
    const results = committed.results.map((result) => (result.ok ? "1" : "0")).join("");
    if (this.#recordOutcome(host, index, `${body.proposalId}/${results}`)) {
      this.#checkDurability(host, index, body.proposalId);
      this.#rows.committed(committed);
    }
    if (index % digestInterval === 0) this.checkDigest(host, store);
  }

  skipped(host: string, index: number): void {
    if (this.#isRetired) return;
    this.#recordOutcome(host, index, "no rows");
  }

  /** Records the outcome of an entry. Returns true if no manager has applied this index before. */
  #recordOutcome(host: string, index: number, outcome: string): boolean {
    const before = this.#history.get(index);
    if (before !== undefined) {
      if (before !== outcome) {
        this.#world.fail(`index ${index}: ${host} applied ${outcome}, another manager ${before}`);
      }
      return false;
    }
    if (index !== this.highestAppliedIndex + 1 && this.highestAppliedIndex > 0) {
      this.#world.fail(
        `index ${index} is applied by ${host}, but no manager has applied ${this.highestAppliedIndex + 1}`,
      );
    }
    this.highestAppliedIndex = index;
    this.#history.set(index, outcome);
    this.#world.addToTrace(outcome);
    return true;
  }

  /** Checks that a majority has an entry on disk when it is first applied. */
  #checkDurability(host: string, index: number, proposalId: string): void {
    // A leader commits using the membership that it has applied. The manager that applies the entry
    // may have an older or newer one.
    for (const membership of this.memberships()) {
      if (this.#memberships.some((recorded) => sameMembership(recorded, membership))) continue;
      this.#memberships = [...this.#memberships, membership].slice(-recentMembershipsMax);
    }
    if (this.#memberships.length === 0) return;
    const disks = this.getDisks();
    for (const term of this.#termsByIndex.get(index) ?? []) {
      const entry = this.#entries.get(`${index}/${term}`);
      if (entry?.kind !== "normal" || !hasProposalId(entry, proposalId)) continue;
      const holders = new Set<PeerId>();
      for (const { raftId, disk } of disks) {
        if (raftId !== null && disk.hasDurableEntry(index, term)) holders.add(raftId);
      }
      const hasMajority = (voterSet: readonly PeerId[]): boolean =>
        voterSet.length === 0 ||
        voterSet.filter((id) => holders.has(id)).length > voterSet.length / 2;
      if (
        this.#memberships.some(
          ({ voters, outgoing }) => hasMajority(voters) && hasMajority(outgoing),
        )
      )
        return;
    }
    this.#world.fail(`${host} applies entry ${index}, which no majority has on disk`);
  }

  /** Checks that state machines are equal at equal indexes. */
  checkDigest(host: string, store: Store): void {
    if (this.#isRetired) return;
    const { index } = store.view();
    const checkDigest = store.digest();
    const before = this.#digests.get(index);
    if (before === undefined) this.#digests.set(index, checkDigest);
    else if (before !== checkDigest) {
      this.#world.fail(`index ${index}: the state of ${host} differs from that of another manager`);
    }
  }

  /** Records that a write was acknowledged to a client. */
  acknowledge(proposalId: string, index: number): void {
    this.#acknowledged.set(proposalId, index);
    this.acknowledgedIndex = Math.max(this.acknowledgedIndex, index);
  }

  /**
   * Checks that every acknowledged write is in the history at the index that its client received.
   */
  checkAcknowledgedWrites(): void {
    for (const [proposalId, index] of this.#acknowledged) {
      if (this.#history.get(index) !== `${proposalId}/1`) {
        this.#world.fail(
          `the write ${proposalId}, acknowledged at index ${index}, is lost: the history has ${this.#history.get(index) ?? "nothing"}`,
        );
      }
    }
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.size;
  }
  get termCount(): number {
    return this.#leaders.size;
  }
}

/** A search for the encoded ID is much faster than decoding the entry. */
function hasProposalId({ data }: Entry, proposalId: string): boolean {
  const bytes = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  return bytes.includes(Buffer.from(encode(proposalId)));
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a === b || Buffer.compare(a, b) === 0;
}

function sameMembership(a: Membership, b: Membership): boolean {
  return a.voters.join() === b.voters.join() && a.outgoing.join() === b.outgoing.join();
}

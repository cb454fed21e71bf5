/**
 * Checks all managers together by observing their actions. Each term has at most one leader, there
 * is one sequence of committed entries, and all managers have the same state after each entry. Only
 * the first violation is reported.
 */
import type { Entry, Membership, Message, PeerId, Ready, Snapshot } from "../../src/raft/types.ts";
import type { Counts } from "./counts.ts";
import type { DurabilityModel } from "./durability-model.ts";

/** The checker's view of one run of a manager process. */
export class PeerObserver {
  readonly peer: PeerId;
  readonly durability: DurabilityModel;
  readonly incarnation: number;
  term: number;
  commit: number;
  role: Ready["role"] = "follower";
  leader: PeerId | null = null;
  applied: number;
  /** The last index that the core has released to the state machine. */
  lastReleasedIndex: number;
  /** `entries` mirrors the core's log from index base+1 onward. */
  base: number;
  baseTerm: number;
  entries: Entry[];
  /**
   * The index of the latest membership entry that the manager has applied, directly or through a
   * snapshot.
   */
  membershipIndex = 0;
  needsMembershipCheck = false;
  /**
   * True for an earlier version, which processes messages while it saves and applies a Ready and so
   * may still use the previous membership.
   */
  mayUsePreviousMembership = false;
  /** The memberships that the manager may have used since its last Ready, oldest first. */
  memberships: Membership[] = [];

  constructor(peer: PeerId, incarnation: number, durability: DurabilityModel, saved: LoadedState) {
    this.peer = peer;
    this.incarnation = incarnation;
    this.durability = durability;
    const { hardState, snapshot, entries } = saved;
    this.term = hardState.term;
    const snapshotIndex = snapshot?.index ?? 0;
    this.commit = Math.max(hardState.commit, snapshotIndex);
    this.applied = snapshotIndex;
    this.lastReleasedIndex = snapshotIndex;
    const first = entries[0];
    this.base = first === undefined ? snapshotIndex : first.index - 1;
    this.baseTerm =
      first === undefined || first.index === snapshotIndex + 1 ? (snapshot?.term ?? 0) : -1;
    this.entries = [...entries];
  }

  get lastIndex(): number {
    return this.base + this.entries.length;
  }

  /** Returns the term of an entry, or null if the entry was compacted or does not exist. */
  termAt(index: number): number | null {
    if (index === this.base) return this.baseTerm < 0 ? null : this.baseTerm;
    return this.entries[index - this.base - 1]?.term ?? null;
  }
}

type LoadedState = {
  readonly hardState: { readonly term: number; readonly commit: number };
  readonly snapshot: Snapshot | null;
  readonly entries: readonly Entry[];
};

interface SeenEntry {
  readonly entry: Entry;
  readonly previousTerm: number | null;
}

export class SafetyChecker {
  violation: string | null = null;
  /** The highest committed index. */
  commit = 0;
  /** The committed entries, by index. */
  readonly committed: Entry[] = [];
  /** The term of the leader that committed each entry, by index. */
  readonly #commitTerms: number[] = [];
  /** All entries that have appeared in any log, by index. */
  readonly #seenEntries: SeenEntry[][] = [];
  readonly #leaders: Map<number, string> = new Map();
  readonly #votes: Map<string, PeerId> = new Map();
  /** The state hash after each applied entry, by index. */
  readonly #hashes: (number | undefined)[] = [];
  readonly #memberships: Map<number, string> = new Map();
  /** The indexes of the applied membership entries, in ascending order. */
  #membershipIndexes: number[] = [];
  latestMembership: Membership;
  latestMembershipIndex = 0;
  readonly allTimeMembers: Set<PeerId> = new Set();
  /**
   * The last applied sequence number of each client. `#results` holds all results, keyed by
   * `client:sequence`.
   */
  readonly #sequences: Map<number, number> = new Map();
  readonly #results: Map<string, { readonly answer: number; readonly index: number }> = new Map();
  /** The highest index that was acknowledged to a client. Every later read must include it. */
  acknowledgedIndex = 0;
  readonly #counts: Counts;
  readonly #getDurability: (peer: PeerId) => DurabilityModel | null;

  readonly #note: (text: string) => void;

  constructor(
    first: Membership,
    counts: Counts,
    getDurability: (peer: PeerId) => DurabilityModel | null,
    note: (text: string) => void,
  ) {
    this.#note = note;
    this.latestMembership = first;
    for (const id of [...first.voters, ...first.learners]) this.allTimeMembers.add(id);
    this.#counts = counts;
    this.#getDurability = getDurability;
  }

  reportViolation(reason: string): void {
    this.violation ??= reason;
  }

  /** Records the initial committed entry and the state hash at that index. */
  begin(index: number, term: number, hash: number): void {
    this.commit = index;
    this.committed[index] = { index, term, kind: "empty", data: new Uint8Array(0) };
    this.#hashes[index] = hash;
  }

  started(observer: PeerObserver): void {
    let previous = observer.baseTerm < 0 ? null : observer.baseTerm;
    for (const entry of observer.entries) {
      this.#checkLogMatching(observer, entry, previous);
      previous = entry.term;
    }
  }

  /**
   * Checks `ready` before it takes effect. `membership` is called only if new entries are
   * committed.
   */
  onReady(observer: PeerObserver, ready: Ready, membership: () => Membership): void {
    if (ready.snapshot !== null) this.#onSnapshot(observer, ready.snapshot);
    if (ready.entries.length > 0) this.#onEntries(observer, ready.entries);
    observer.leader = ready.leader;
    const { hardState } = ready;
    if (hardState !== null) {
      if (hardState.term < observer.term)
        this.reportViolation(
          `${observer.peer}: term decreased from ${observer.term} to ${hardState.term}`,
        );
      if (hardState.commit < observer.commit)
        this.reportViolation(
          `${observer.peer}: commit index decreased from ${observer.commit} to ${hardState.commit}`,
        );
      observer.term = hardState.term;
    }
    if (ready.role === "leader") this.#onLeader(observer, observer.term);
    else if (ready.entries.length > 0) this.#onFormerLeader(observer, ready);
    observer.role = ready.role;
    if (hardState !== null && hardState.commit > observer.commit)
      this.#onCommit(observer, hardState.commit, membership);
    if (ready.committed.length > 0) this.#onCommitted(observer, ready.committed);
    observer.memberships.splice(0, observer.memberships.length - 1);
  }

  /** Checks `message` before it is sent. */
  onSend(observer: PeerObserver, message: Message): void {
    const { durability, peer } = observer;
    if (message.from !== peer) this.reportViolation(`${peer} sends as ${message.from}`);
    switch (message.kind) {
      case "vote":
        this.#onVote(observer, message.term, peer);
        return;
      case "vote-reply":
        if (message.granted) this.#onVote(observer, message.term, message.to);
        return;
      case "append-reply":
        if (message.rejected) return;
        // Ignore replies to a leader of an earlier term. The voters for the next leader would have
        // rejected its entries.
        if (durability.term > message.term) return;
        if (!durability.isHardStateDurable(message.term, null))
          this.reportViolation(
            `${peer} acknowledges in term ${message.term}, but has term ${durability.term} on its disk`,
          );
        if (message.index > Math.max(durability.lastIndex, durability.snapshotIndex))
          this.reportViolation(
            `${peer} acknowledges entry ${message.index}, but its disk has entries through ${durability.lastIndex}`,
          );
        return;
      case "append":
      case "heartbeat":
      case "snapshot": {
        const leader = this.#leaders.get(message.term);
        if (leader !== `${peer}/${observer.incarnation}`)
          this.reportViolation(`${peer} sends ${message.kind} as leader of term ${message.term}`);
        return;
      }
      default:
        return;
    }
  }

  onApply(observer: PeerObserver, entry: Entry, hash: number): void {
    if (entry.index !== observer.applied + 1)
      this.reportViolation(
        `${observer.peer} applies entry ${entry.index} after ${observer.applied}`,
      );
    observer.applied = entry.index;
    const expected = this.committed[entry.index];
    if (expected === undefined || !isSameEntry(expected, entry))
      this.reportViolation(
        `${observer.peer} applies an entry ${entry.index} that is not the committed one`,
      );
    if (!observer.durability.hasDurableEntry(entry.index, entry.term))
      this.reportViolation(
        `${observer.peer} applies entry ${entry.index}, which its disk does not have`,
      );
    const recorded = this.#hashes[entry.index];
    if (recorded === undefined) this.#hashes[entry.index] = hash;
    else if (recorded !== hash)
      this.reportViolation(
        `${observer.peer} has a different state than the other managers after entry ${entry.index}`,
      );
    if (entry.kind === "membership") {
      observer.membershipIndex = entry.index;
      observer.needsMembershipCheck = true;
    }
  }

  onInstall(observer: PeerObserver, snapshot: Snapshot, hash: number): void {
    if (snapshot.index <= observer.applied)
      this.reportViolation(
        `${observer.peer} goes back from ${observer.applied} to snapshot ${snapshot.index}`,
      );
    this.onLoad(observer, snapshot, hash);
  }

  /** Checks a snapshot that a manager has loaded, at startup or later. */
  onLoad(observer: PeerObserver, snapshot: Snapshot, hash: number): void {
    observer.applied = snapshot.index;
    const recorded = this.#hashes[snapshot.index];
    if (recorded === undefined)
      this.reportViolation(
        `${observer.peer} loads snapshot ${snapshot.index}, but no manager has applied that index`,
      );
    else if (recorded !== hash)
      this.reportViolation(
        `${observer.peer} loads a snapshot ${snapshot.index} with the wrong state`,
      );
    observer.membershipIndex = this.#membershipIndexes.findLast((at) => at <= snapshot.index) ?? 0;
    const expected = this.#memberships.get(observer.membershipIndex);
    if (expected !== undefined && expected !== formatMembership(snapshot.membership))
      this.reportViolation(
        `${observer.peer} loads a snapshot ${snapshot.index} with the wrong membership`,
      );
    observer.needsMembershipCheck = true;
  }

  /**
   * Checks a manager's membership at the end of an iteration, when the core knows which entries are
   * applied.
   */
  onMembership(observer: PeerObserver, membership: Membership): void {
    observer.needsMembershipCheck = false;
    observer.memberships.push(membership);
    const text = formatMembership(membership);
    const recorded = this.#memberships.get(observer.membershipIndex);
    if (recorded === undefined) {
      this.#memberships.set(observer.membershipIndex, text);
      if (observer.membershipIndex > this.latestMembershipIndex) {
        this.latestMembershipIndex = observer.membershipIndex;
        this.latestMembership = membership;
        this.#membershipIndexes.push(observer.membershipIndex);
        this.#counts["membership changes applied"] += 1;
        this.#note(`${observer.peer} is the first to use membership ${text}`);
        for (const id of [...membership.voters, ...membership.outgoing, ...membership.learners])
          this.allTimeMembers.add(id);
      }
    } else if (recorded !== text) {
      this.reportViolation(
        `${observer.peer} has ${text} after membership entry ${observer.membershipIndex}, but other managers have ${recorded}`,
      );
    }
  }

  /**
   * Records the effect of a command. The first manager to apply the entry defines the expected
   * result.
   */
  onEffect(index: number, client: number, sequence: number, answer: number): void {
    if (this.#hashes[index] !== undefined) return;
    if ((this.#sequences.get(client) ?? 0) >= sequence)
      this.reportViolation(`command ${sequence} of client ${client} took effect twice`);
    this.#sequences.set(client, sequence);
    this.#results.set(`${client}:${sequence}`, { answer, index });
  }

  /** Checks the result that was acknowledged to a client. */
  onAcknowledged(client: number, sequence: number, answer: number): void {
    const expected = this.#results.get(`${client}:${sequence}`);
    if (expected?.answer !== answer)
      this.reportViolation(
        `client ${client} received ${answer} for command ${sequence}, but the actual result was ${expected?.answer ?? "nothing"}`,
      );
    this.acknowledgedIndex = Math.max(this.acknowledgedIndex, expected?.index ?? 0);
  }

  #onVote(observer: PeerObserver, term: number, candidate: PeerId): void {
    const key = `${observer.peer} ${term}`;
    const before = this.#votes.get(key);
    if (before === undefined) this.#votes.set(key, candidate);
    else if (before !== candidate)
      this.reportViolation(`${observer.peer} votes for ${before} and ${candidate} in term ${term}`);
    if (!observer.durability.isHardStateDurable(term, candidate))
      this.reportViolation(`${observer.peer} sends its vote in term ${term} before it is durable`);
  }

  #onSnapshot(observer: PeerObserver, snapshot: Snapshot): void {
    const { index, term } = snapshot;
    if (index > this.commit || this.committed[index]?.term !== term)
      this.reportViolation(
        `${observer.peer} accepts a snapshot ${index} of term ${term} that was not committed`,
      );
    if (index <= observer.lastReleasedIndex)
      this.reportViolation(
        `${observer.peer} accepts snapshot ${index}, which is older than its applied index`,
      );
    observer.base = index;
    observer.baseTerm = term;
    observer.entries = [];
    observer.lastReleasedIndex = index;
    observer.commit = Math.max(observer.commit, index);
  }

  #onEntries(observer: PeerObserver, entries: readonly Entry[]): void {
    const first = entries[0]?.index ?? 0;
    if (first > observer.lastIndex + 1 || first <= observer.base) {
      this.reportViolation(
        `${observer.peer} appends entry ${first} to a log through ${observer.lastIndex}`,
      );
      return;
    }
    if (first <= observer.commit)
      this.reportViolation(
        `${observer.peer} replaces entry ${first}, but its commit index is ${observer.commit}`,
      );
    observer.entries.length = first - 1 - observer.base;
    let previous = observer.termAt(first - 1);
    for (const entry of entries) {
      if (entry.index !== observer.lastIndex + 1)
        this.reportViolation(
          `${observer.peer} appends entry ${entry.index} after ${observer.lastIndex}`,
        );
      this.#checkLogMatching(observer, entry, previous);
      observer.entries.push(entry);
      previous = entry.term;
    }
  }

  /**
   * Checks the log matching property: an index and a term identify one entry and its predecessor.
   */
  #checkLogMatching(observer: PeerObserver, entry: Entry, previousTerm: number | null): void {
    const list = this.#seenEntries[entry.index];
    if (list === undefined) {
      this.#seenEntries[entry.index] = [{ entry, previousTerm }];
      return;
    }
    const recorded = list.find((candidate) => candidate.entry.term === entry.term);
    if (recorded === undefined) {
      list.push({ entry, previousTerm });
      return;
    }
    if (!isSameEntry(recorded.entry, entry))
      this.reportViolation(
        `two entries ${entry.index} of term ${entry.term}, one at ${observer.peer}`,
      );
    if (
      previousTerm !== null &&
      recorded.previousTerm !== null &&
      previousTerm !== recorded.previousTerm
    )
      this.reportViolation(
        `logs that share entry ${entry.index} differ before it, one at ${observer.peer}`,
      );
  }

  /**
   * Handles a peer that won and lost leadership before its first Ready as leader. An earlier
   * version produces no Ready while it compacts.
   */
  #onFormerLeader(observer: PeerObserver, { entries, messages }: Ready): void {
    const term = entries.at(-1)?.term;
    const wasLeader = messages.some(
      (message) => message.kind === "heartbeat" && message.term === term,
    );
    if (wasLeader && term !== undefined) this.#onLeader(observer, term);
  }

  #onLeader(observer: PeerObserver, term: number): void {
    const name = `${observer.peer}/${observer.incarnation}`;
    const recorded = this.#leaders.get(term);
    if (recorded === name) return;
    if (recorded !== undefined) {
      this.reportViolation(`term ${term} has two leaders: ${recorded} and ${name}`);
      return;
    }
    this.#leaders.set(term, name);
    this.#counts.leaderships += 1;
    this.#note(`${observer.peer} leads term ${term}`);
    // The new leader need not have entries that were committed in a later term (Raft 5.4.3).
    for (let index = Math.max(1, observer.base + 1); index <= this.commit; index += 1) {
      if ((this.#commitTerms[index] ?? 0) >= term) continue;
      if (observer.termAt(index) !== this.committed[index]?.term) {
        this.reportViolation(`${name} leads term ${term} without committed entry ${index}`);
        return;
      }
    }
  }

  #onCommit(observer: PeerObserver, commit: number, membership: () => Membership): void {
    if (commit > observer.lastIndex) {
      this.reportViolation(`${observer.peer} commits ${commit} of ${observer.lastIndex} entries`);
      return;
    }
    if (commit > this.commit) this.#onNewCommit(observer, commit, membership());
    if (observer.termAt(commit) !== this.committed[commit]?.term)
      this.reportViolation(`${observer.peer} commits a different entry at index ${commit}`);
    observer.commit = commit;
  }

  #onNewCommit(observer: PeerObserver, commit: number, membership: Membership): void {
    const term = observer.termAt(commit) ?? 0;
    // A leader may only commit entries of its own term by counting replicas. If it stepped down in
    // the same iteration, it must have led that term.
    const wasLeader = this.#leaders.get(term) === `${observer.peer}/${observer.incarnation}`;
    if (!wasLeader || (observer.role === "leader" && term !== observer.term))
      this.reportViolation(
        `${observer.peer}, ${observer.role} of term ${observer.term}, is the first to commit entry ${commit} of term ${term}`,
      );
    const shortfall = this.#findQuorumShortfall(membership, commit, term);
    const before = observer.mayUsePreviousMembership ? observer.memberships : [];
    if (
      shortfall !== null &&
      !before.some((candidate) => this.#findQuorumShortfall(candidate, commit, term) === null)
    )
      this.reportViolation(`${observer.peer} commits entry ${commit}, which ${shortfall}`);
    for (let index = this.commit + 1; index <= commit; index += 1) {
      const entry = observer.entries[index - observer.base - 1];
      if (entry !== undefined) this.committed[index] = entry;
      this.#commitTerms[index] = term;
    }
    this.#counts["entries committed"] += commit - this.commit;
    this.#note(`${observer.peer} commits entry ${commit} of term ${term}`);
    this.commit = commit;
  }

  /**
   * Describes how the entry falls short of being on disk at a quorum of `membership`. Returns null
   * if a quorum has it.
   */
  #findQuorumShortfall(membership: Membership, index: number, term: number): string | null {
    const hasEntry = (id: PeerId): boolean =>
      this.#getDurability(id)?.hasDurableEntry(index, term) ?? false;
    for (const voterSet of [membership.voters, membership.outgoing]) {
      const durable = voterSet.filter(hasEntry).length;
      if (voterSet.length > 0 && durable <= voterSet.length / 2)
        return `${durable} of ${voterSet.length} voters have on disk`;
    }
    return null;
  }

  #onCommitted(observer: PeerObserver, entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index !== observer.lastReleasedIndex + 1)
        this.reportViolation(
          `${observer.peer} is about to apply entry ${entry.index} after ${observer.lastReleasedIndex}`,
        );
      observer.lastReleasedIndex = entry.index;
      const expected = this.committed[entry.index];
      if (expected === undefined || !isSameEntry(expected, entry))
        this.reportViolation(
          `${observer.peer} is about to apply an entry ${entry.index} that was not committed`,
        );
    }
  }
}

function isSameEntry(a: Entry, b: Entry): boolean {
  if (a === b) return true;
  if (a.index !== b.index || a.term !== b.term || a.kind !== b.kind) return false;
  if (a.data === b.data) return true;
  if (a.data.length !== b.data.length) return false;
  for (let at = 0; at < a.data.length; at += 1) if (a.data[at] !== b.data[at]) return false;
  return true;
}

function formatMembership({ voters, outgoing, learners, learnersNext }: Membership): string {
  const list = (ids: readonly PeerId[]): string => [...ids].sort().join(" ");
  return `(${list(voters)})(${list(outgoing)})(${list(learners)})(${list(learnersNext)})`;
}

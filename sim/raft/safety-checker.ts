/**
 * Checks all managers together by observing their actions. Each term has at most one leader, there
 * is one sequence of committed entries, and all managers have the same state after each entry. Only
 * the first violation is reported.
 */
import type { Entry, Membership, Message, PeerId, Ready, Snapshot } from "../../src/raft/types.ts";
import type { Counts } from "./counts.ts";
import type { DurabilityModel } from "./durability-model.ts";

/** The checker's view of one run of a manager process. */
export class Watch {
  readonly peer: PeerId;
  readonly durability: DurabilityModel;
  readonly incarnation: number;
  term: number;
  commit: number;
  role: Ready["role"] = "follower";
  leader: PeerId | null = null;
  applied: number;
  /** The last index that the core has handed over for applying. */
  handedIndex: number;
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

  constructor(peer: PeerId, incarnation: number, durability: DurabilityModel, saved: Loaded) {
    this.peer = peer;
    this.incarnation = incarnation;
    this.durability = durability;
    const { hardState, snapshot, entries } = saved;
    this.term = hardState.term;
    const covered = snapshot?.index ?? 0;
    this.commit = Math.max(hardState.commit, covered);
    this.applied = covered;
    this.handedIndex = covered;
    const first = entries[0];
    this.base = first === undefined ? covered : first.index - 1;
    this.baseTerm = first === undefined || first.index === covered + 1 ? (snapshot?.term ?? 0) : -1;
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

type Loaded = {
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
   * The last applied sequence number of each client. `#answers` holds all results, keyed by
   * `client:sequence`.
   */
  readonly #sequences: Map<number, number> = new Map();
  readonly #answers: Map<string, { readonly answer: number; readonly index: number }> = new Map();
  /** The highest index that was acknowledged to a client. Every later read must include it. */
  acknowledged = 0;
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

  violate(reason: string): void {
    this.violation ??= reason;
  }

  /** Records the initial committed entry and the state hash at that index. */
  begin(index: number, term: number, hash: number): void {
    this.commit = index;
    this.committed[index] = { index, term, kind: "empty", data: new Uint8Array(0) };
    this.#hashes[index] = hash;
  }

  started(watch: Watch): void {
    let previous = watch.baseTerm < 0 ? null : watch.baseTerm;
    for (const entry of watch.entries) {
      this.#noteEntry(watch, entry, previous);
      previous = entry.term;
    }
  }

  /**
   * Checks `ready` before it takes effect. `membership` is called only if new entries are
   * committed.
   */
  onReady(watch: Watch, ready: Ready, membership: () => Membership): void {
    if (ready.snapshot !== null) this.#onSnapshot(watch, ready.snapshot);
    if (ready.entries.length > 0) this.#onEntries(watch, ready.entries);
    watch.leader = ready.leader;
    const { hardState } = ready;
    if (hardState !== null) {
      if (hardState.term < watch.term)
        this.violate(`${watch.peer}: term decreased from ${watch.term} to ${hardState.term}`);
      if (hardState.commit < watch.commit)
        this.violate(
          `${watch.peer}: commit index decreased from ${watch.commit} to ${hardState.commit}`,
        );
      watch.term = hardState.term;
    }
    if (ready.role === "leader") this.#onLeader(watch, watch.term);
    else if (ready.entries.length > 0) this.#onFormerLeader(watch, ready);
    watch.role = ready.role;
    if (hardState !== null && hardState.commit > watch.commit)
      this.#onCommit(watch, hardState.commit, membership);
    if (ready.committed.length > 0) this.#onCommitted(watch, ready.committed);
    watch.memberships.splice(0, watch.memberships.length - 1);
  }

  /** Checks `message` before it is sent. */
  onSend(watch: Watch, message: Message): void {
    const { durability, peer } = watch;
    if (message.from !== peer) this.violate(`${peer} sends as ${message.from}`);
    switch (message.kind) {
      case "vote":
        this.#onVote(watch, message.term, peer);
        return;
      case "vote-reply":
        if (message.granted) this.#onVote(watch, message.term, message.to);
        return;
      case "append-reply":
        if (message.rejected) return;
        // Ignore replies to a leader of an earlier term. The voters for the next leader would have
        // rejected its entries.
        if (durability.term > message.term) return;
        if (!durability.isHardStateDurable(message.term, null))
          this.violate(
            `${peer} acknowledges in term ${message.term}, but has term ${durability.term} on its disk`,
          );
        if (message.index > Math.max(durability.lastIndex, durability.snapshotIndex))
          this.violate(
            `${peer} acknowledges entry ${message.index}, but its disk has entries through ${durability.lastIndex}`,
          );
        return;
      case "append":
      case "heartbeat":
      case "snapshot": {
        const leader = this.#leaders.get(message.term);
        if (leader !== `${peer}/${watch.incarnation}`)
          this.violate(`${peer} sends ${message.kind} as leader of term ${message.term}`);
        return;
      }
      default:
        return;
    }
  }

  onApply(watch: Watch, entry: Entry, hash: number): void {
    if (entry.index !== watch.applied + 1)
      this.violate(`${watch.peer} applies entry ${entry.index} after ${watch.applied}`);
    watch.applied = entry.index;
    const expected = this.committed[entry.index];
    if (expected === undefined || !isSame(expected, entry))
      this.violate(`${watch.peer} applies an entry ${entry.index} that is not the committed one`);
    if (!watch.durability.hasDurableEntry(entry.index, entry.term))
      this.violate(`${watch.peer} applies entry ${entry.index}, which its disk does not have`);
    const recorded = this.#hashes[entry.index];
    if (recorded === undefined) this.#hashes[entry.index] = hash;
    else if (recorded !== hash)
      this.violate(
        `${watch.peer} has a different state than the other managers after entry ${entry.index}`,
      );
    if (entry.kind === "membership") {
      watch.membershipIndex = entry.index;
      watch.needsMembershipCheck = true;
    }
  }

  onInstall(watch: Watch, snapshot: Snapshot, hash: number): void {
    if (snapshot.index <= watch.applied)
      this.violate(`${watch.peer} goes back from ${watch.applied} to snapshot ${snapshot.index}`);
    this.onLoad(watch, snapshot, hash);
  }

  /** Checks a snapshot that a manager has loaded, at startup or later. */
  onLoad(watch: Watch, snapshot: Snapshot, hash: number): void {
    watch.applied = snapshot.index;
    const recorded = this.#hashes[snapshot.index];
    if (recorded === undefined)
      this.violate(
        `${watch.peer} loads snapshot ${snapshot.index}, but no manager has applied that index`,
      );
    else if (recorded !== hash)
      this.violate(`${watch.peer} loads a snapshot ${snapshot.index} with the wrong state`);
    watch.membershipIndex = this.#membershipIndexes.findLast((at) => at <= snapshot.index) ?? 0;
    const expected = this.#memberships.get(watch.membershipIndex);
    if (expected !== undefined && expected !== formatMembership(snapshot.membership))
      this.violate(`${watch.peer} loads a snapshot ${snapshot.index} with the wrong membership`);
    watch.needsMembershipCheck = true;
  }

  /**
   * Checks a manager's membership at the end of an iteration, when the core knows which entries are
   * applied.
   */
  onMembership(watch: Watch, membership: Membership): void {
    watch.needsMembershipCheck = false;
    watch.memberships.push(membership);
    const text = formatMembership(membership);
    const recorded = this.#memberships.get(watch.membershipIndex);
    if (recorded === undefined) {
      this.#memberships.set(watch.membershipIndex, text);
      if (watch.membershipIndex > this.latestMembershipIndex) {
        this.latestMembershipIndex = watch.membershipIndex;
        this.latestMembership = membership;
        this.#membershipIndexes.push(watch.membershipIndex);
        this.#counts["membership changes applied"] += 1;
        this.#note(`${watch.peer} is the first to use membership ${text}`);
        for (const id of [...membership.voters, ...membership.outgoing, ...membership.learners])
          this.allTimeMembers.add(id);
      }
    } else if (recorded !== text) {
      this.violate(
        `${watch.peer} has ${text} after membership entry ${watch.membershipIndex}, but other managers have ${recorded}`,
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
      this.violate(`command ${sequence} of client ${client} took effect twice`);
    this.#sequences.set(client, sequence);
    this.#answers.set(`${client}:${sequence}`, { answer, index });
  }

  /** Checks the result that was acknowledged to a client. */
  onAcknowledged(client: number, sequence: number, answer: number): void {
    const expected = this.#answers.get(`${client}:${sequence}`);
    if (expected?.answer !== answer)
      this.violate(
        `client ${client} received ${answer} for command ${sequence}, but the actual result was ${expected?.answer ?? "nothing"}`,
      );
    this.acknowledged = Math.max(this.acknowledged, expected?.index ?? 0);
  }

  #onVote(watch: Watch, term: number, candidate: PeerId): void {
    const key = `${watch.peer} ${term}`;
    const before = this.#votes.get(key);
    if (before === undefined) this.#votes.set(key, candidate);
    else if (before !== candidate)
      this.violate(`${watch.peer} votes for ${before} and ${candidate} in term ${term}`);
    if (!watch.durability.isHardStateDurable(term, candidate))
      this.violate(`${watch.peer} sends its vote in term ${term} before it is durable`);
  }

  #onSnapshot(watch: Watch, snapshot: Snapshot): void {
    const { index, term } = snapshot;
    if (index > this.commit || this.committed[index]?.term !== term)
      this.violate(
        `${watch.peer} accepts a snapshot ${index} of term ${term} that was not committed`,
      );
    if (index <= watch.handedIndex)
      this.violate(
        `${watch.peer} accepts snapshot ${index}, which is older than its applied index`,
      );
    watch.base = index;
    watch.baseTerm = term;
    watch.entries = [];
    watch.handedIndex = index;
    watch.commit = Math.max(watch.commit, index);
  }

  #onEntries(watch: Watch, entries: readonly Entry[]): void {
    const first = entries[0]?.index ?? 0;
    if (first > watch.lastIndex + 1 || first <= watch.base) {
      this.violate(`${watch.peer} appends entry ${first} to a log through ${watch.lastIndex}`);
      return;
    }
    if (first <= watch.commit)
      this.violate(
        `${watch.peer} replaces entry ${first}, but its commit index is ${watch.commit}`,
      );
    watch.entries.length = first - 1 - watch.base;
    let previous = watch.termAt(first - 1);
    for (const entry of entries) {
      if (entry.index !== watch.lastIndex + 1)
        this.violate(`${watch.peer} appends entry ${entry.index} after ${watch.lastIndex}`);
      this.#noteEntry(watch, entry, previous);
      watch.entries.push(entry);
      previous = entry.term;
    }
  }

  /**
   * Checks the log matching property: an index and a term identify one entry and its predecessor.
   */
  #noteEntry(watch: Watch, entry: Entry, previousTerm: number | null): void {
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
    if (!isSame(recorded.entry, entry))
      this.violate(`two entries ${entry.index} of term ${entry.term}, one at ${watch.peer}`);
    if (
      previousTerm !== null &&
      recorded.previousTerm !== null &&
      previousTerm !== recorded.previousTerm
    )
      this.violate(`logs that share entry ${entry.index} differ before it, one at ${watch.peer}`);
  }

  /**
   * Handles a peer that won and lost leadership before its first Ready as leader. An earlier
   * version produces no Ready while it compacts.
   */
  #onFormerLeader(watch: Watch, { entries, messages }: Ready): void {
    const term = entries.at(-1)?.term;
    const wasLeader = messages.some(
      (message) => message.kind === "heartbeat" && message.term === term,
    );
    if (wasLeader && term !== undefined) this.#onLeader(watch, term);
  }

  #onLeader(watch: Watch, term: number): void {
    const name = `${watch.peer}/${watch.incarnation}`;
    const recorded = this.#leaders.get(term);
    if (recorded === name) return;
    if (recorded !== undefined) {
      this.violate(`term ${term} has two leaders: ${recorded} and ${name}`);
      return;
    }
    this.#leaders.set(term, name);
    this.#counts.leaderships += 1;
    this.#note(`${watch.peer} leads term ${term}`);
    // The new leader need not have entries that were committed in a later term (Raft 5.4.3).
    for (let index = Math.max(1, watch.base + 1); index <= this.commit; index += 1) {
      if ((this.#commitTerms[index] ?? 0) >= term) continue;
      if (watch.termAt(index) !== this.committed[index]?.term) {
        this.violate(`${name} leads term ${term} without committed entry ${index}`);
        return;
      }
    }
  }

  #onCommit(watch: Watch, commit: number, membership: () => Membership): void {
    if (commit > watch.lastIndex) {
      this.violate(`${watch.peer} commits ${commit} of ${watch.lastIndex} entries`);
      return;
    }
    if (commit > this.commit) this.#onNewCommit(watch, commit, membership());
    if (watch.termAt(commit) !== this.committed[commit]?.term)
      this.violate(`${watch.peer} commits a different entry at index ${commit}`);
    watch.commit = commit;
  }

  #onNewCommit(watch: Watch, commit: number, membership: Membership): void {
    const term = watch.termAt(commit) ?? 0;
    // A leader may only commit entries of its own term by counting replicas. If it stepped down in
    // the same iteration, it must have led that term.
    const wasLeader = this.#leaders.get(term) === `${watch.peer}/${watch.incarnation}`;
    if (!wasLeader || (watch.role === "leader" && term !== watch.term))
      this.violate(
        `${watch.peer}, ${watch.role} of term ${watch.term}, is the first to commit entry ${commit} of term ${term}`,
      );
    const shortfall = this.#findQuorumShortfall(membership, commit, term);
    const before = watch.mayUsePreviousMembership ? watch.memberships : [];
    if (
      shortfall !== null &&
      !before.some((candidate) => this.#findQuorumShortfall(candidate, commit, term) === null)
    )
      this.violate(`${watch.peer} commits entry ${commit}, which ${shortfall}`);
    for (let index = this.commit + 1; index <= commit; index += 1) {
      const entry = watch.entries[index - watch.base - 1];
      if (entry !== undefined) this.committed[index] = entry;
      this.#commitTerms[index] = term;
    }
    this.#counts["entries committed"] += commit - this.commit;
    this.#note(`${watch.peer} commits entry ${commit} of term ${term}`);
    this.commit = commit;
  }

  /**
   * Describes how the entry falls short of being on disk at a quorum of `membership`. Returns null
   * if a quorum has it.
   */
  #findQuorumShortfall(membership: Membership, index: number, term: number): string | null {
    const holds = (id: PeerId): boolean =>
      this.#getDurability(id)?.hasDurableEntry(index, term) ?? false;
    for (const voterSet of [membership.voters, membership.outgoing]) {
      const durable = voterSet.filter(holds).length;
      if (voterSet.length > 0 && durable <= voterSet.length / 2)
        return `${durable} of ${voterSet.length} voters have on disk`;
    }
    return null;
  }

  #onCommitted(watch: Watch, entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index !== watch.handedIndex + 1)
        this.violate(
          `${watch.peer} is about to apply entry ${entry.index} after ${watch.handedIndex}`,
        );
      watch.handedIndex = entry.index;
      const expected = this.committed[entry.index];
      if (expected === undefined || !isSame(expected, entry))
        this.violate(
          `${watch.peer} is about to apply an entry ${entry.index} that was not committed`,
        );
    }
  }
}

function isSame(a: Entry, b: Entry): boolean {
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

/**
 * Mutants that reproduce bugs from real Raft implementations, each as a small change to our source.
 * script/mutants checks that the simulator or etcd's test transcripts catch every one.
 */

/**
 * One injected bug. `find` must occur exactly once in `file`, or the tool fails, so that stale
 * mutants are detected.
 */
export interface Mutant {
  readonly name: string;
  /**
   * The rule that the mutant violates: the number of a pitfall in design/raft.md, or a section
   * of the Raft paper.
   */
  readonly pitfall: string;
  /** A one-sentence description of the bug, without a final period. */
  readonly what: string;
  /** The path relative to the checkout. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
  /**
   * Set if only etcd's transcripts detect the bug. Simulated clusters still recover, only more
   * slowly.
   */
  readonly only?: "conformance";
  /**
   * A seed that has caught the mutant in its cluster scenario. The test begins there instead of at 1,
   * and continues with the next seeds if that one no longer does.
   */
  readonly firstSeed?: number;
}

const elections: readonly Mutant[] = [
  {
    name: "vote-before-save",
    pitfall: "2",
    what: "a vote is sent before it is durable",
    file: "src/raft/election.ts",
    find: "if (granted || commitTerm === null) sendAfterAppend(r, reply);",
    replace: "if (granted || commitTerm === null) send(r, reply);",
  },
  {
    name: "vote-requests-before-save",
    pitfall: "2",
    what: "a candidate requests votes before its own term and vote are durable",
    file: "src/raft/election.ts",
    find: "else sendAfterAppend(r, request);",
    replace: "else send(r, request);",
  },
  {
    name: "vote-not-recorded",
    pitfall: "2",
    what: "a peer forgets its vote and votes again in the same term",
    file: "src/raft/election.ts",
    find: "    r.vote = request.from;\n",
    replace: "",
  },
  {
    name: "vote-for-anybody",
    pitfall: "Raft 5.2",
    what: "a second vote is granted in the same term",
    file: "src/raft/election.ts",
    find: "(r.vote === null && r.leader === null) ||",
    replace: "r.leader === null ||",
  },
  {
    name: "term-not-persisted",
    pitfall: "2",
    what: "a new term is not persisted before it is sent to peers",
    file: "src/raft/core.ts",
    find: "      hardState.term !== previous.term ||\n",
    replace: "",
  },
  {
    name: "log-not-compared",
    pitfall: "Raft 5.4.1",
    what: "a vote is granted based on log length alone, ignoring the term of the last entry",
    file: "src/raft/log.ts",
    find: "return term > this.lastTerm || (term === this.lastTerm && index >= this.lastIndex);",
    replace: "return index >= this.lastIndex;",
  },
  {
    name: "log-length-not-compared",
    pitfall: "Raft 5.4.1",
    what: "a vote is granted to a candidate with the same last term but a shorter log",
    file: "src/raft/log.ts",
    find: "return term > this.lastTerm || (term === this.lastTerm && index >= this.lastIndex);",
    replace: "return term >= this.lastTerm;",
  },
  {
    name: "half-elects",
    pitfall: "Raft 5.2",
    what: "half of an even number of voters counts as a majority in an election",
    file: "src/raft/quorum.ts",
    find: "const needed = Math.floor(voters.length / 2) + 1;",
    replace: "const needed = Math.ceil(voters.length / 2);",
  },
  {
    name: "old-votes-counted",
    pitfall: "15",
    what: "delayed votes from an earlier term count in the current election",
    file: "src/raft/step.ts",
    find: "    if (message.term < r.term) {\n",
    replace: '    if (message.term < r.term && message.kind !== "vote-reply") {\n',
  },
  {
    name: "old-appends-taken",
    pitfall: "15",
    what: "a delayed append from a deposed leader is accepted",
    file: "src/raft/step.ts",
    find: "    if (message.term < r.term) {\n",
    replace: '    if (message.term < r.term && message.kind !== "append") {\n',
  },
  {
    name: "pre-votes-counted-as-votes",
    pitfall: "9",
    what: "granted pre-votes also count in the following election",
    file: "src/raft/state.ts",
    find: "  r.votes = new Map();\n",
    replace: "",
  },
  {
    name: "pre-vote-raises-term",
    pitfall: "9",
    what: "a pre-vote request raises the term of the receiver",
    file: "src/raft/step.ts",
    find: 'if (message.kind === "vote") enterLaterTerm(r, message, null);',
    replace: "enterLaterTerm(r, message, null);",
  },
  {
    name: "leader-does-not-stick",
    pitfall: "9",
    what: "a peer with an active leader votes for any candidate with a higher term",
    file: "src/raft/election.ts",
    find: "return r.leader !== null && r.electionElapsed < r.config.electionTicks;",
    replace: "return false;",
  },
  {
    name: "earlier-term-not-told",
    pitfall: "9",
    what: "a stale leader is not notified of the newer term (canonical/raft #279)",
    file: "src/raft/step.ts",
    find: "if (!checkQuorum && !preVote) return;",
    replace: "if (checkQuorum || preVote) return;",
  },
  {
    name: "quorum-not-checked",
    pitfall: "10",
    what: "a leader that has lost contact with the quorum does not step down",
    file: "src/raft/tick.ts",
    find: "if (!quorumActive(r)) {",
    replace: "if (!quorumActive(r) && r.term < 0) {",
  },
];

const replication: readonly Mutant[] = [
  {
    name: "commits-earlier-terms",
    pitfall: "1",
    what: "entries of earlier terms are committed by counting replicas (Figure 8)",
    file: "src/raft/replication.ts",
    find: "if (index <= r.log.committed || r.log.term(index) !== r.term) return false;",
    replace: "if (index <= r.log.committed) return false;",
  },
  {
    name: "half-commits",
    pitfall: "Raft 5.3",
    what: "an entry is committed when only half of an even number of voters have it",
    file: "src/raft/quorum.ts",
    find: "const committed = indexes[Math.floor(voters.length / 2)];",
    replace: "const committed = indexes[Math.floor((voters.length - 1) / 2)];",
  },
  {
    name: "leader-counts-itself-early",
    pitfall: "14",
    what: "a leader counts its own copy of an entry before its disk has it (etcd #14370)",
    file: "src/raft/replication.ts",
    find: "  scheduleAppends(r);\n  return first;",
    replace:
      "  r.peers.get(r.id)?.maybeUpdate(r.log.lastIndex);\n  scheduleAppends(r);\n  return first;",
  },
  {
    name: "append-answered-early",
    pitfall: "14",
    what: "a follower acknowledges entries before its disk has them",
    file: "src/raft/follower.ts",
    find: '  sendAfterAppend(r, {\n    kind: "append-reply",\n    from: r.id,\n    to: leader,',
    replace: '  send(r, {\n    kind: "append-reply",\n    from: r.id,\n    to: leader,',
  },
  {
    name: "applied-before-durable",
    pitfall: "14",
    what: "committed entries are applied before they are on the local disk",
    file: "src/raft/log.ts",
    find: "return durableOnly ? Math.min(this.#committed, this.#durable) : this.#committed;",
    replace: "return this.#committed;",
  },
  {
    name: "append-without-check",
    pitfall: "Raft 5.3",
    what: "entries are appended although the term of the previous entry does not match",
    file: "src/raft/log.ts",
    find: "if (!this.matches(prevIndex, prevTerm)) return null;",
    replace: "if (prevIndex > this.lastIndex) return null;",
  },
  {
    name: "conflict-kept",
    pitfall: "Raft 5.3",
    what: "an entry that conflicts with the leader's log stays in the log",
    file: "src/raft/log.ts",
    find: "entries.findIndex((entry) => !this.matches(entry.index, entry.term));",
    replace: "entries.findIndex((entry) => this.term(entry.index) === null);",
  },
  {
    name: "old-append-truncates",
    pitfall: "15",
    what: "a stale or duplicate append truncates later entries",
    file: "src/raft/log.ts",
    find: "if (conflict >= 0) this.append(entries.slice(conflict));",
    replace: "this.append(entries);",
  },
  {
    name: "commits-beyond-the-append",
    pitfall: "Raft 5.3",
    what: "a follower accepts a commit index beyond the last entry of the append",
    file: "src/raft/log.ts",
    find: "this.commitThrough(Math.min(commit, last));",
    replace: "this.commitThrough(commit);",
  },
  {
    name: "heartbeat-commits-too-much",
    pitfall: "Raft 5.3",
    what: "a heartbeat carries a commit index beyond the follower's match index",
    file: "src/raft/replication.ts",
    find: "const commit = Math.min(peer.match, r.log.committed);",
    replace: "const commit = r.log.committed;",
  },
  {
    name: "held-back-counts",
    pitfall: "14",
    what: "deferred entries count as replicated to the peer",
    file: "src/raft/quorum-first.ts",
    find: "    peer.deferred = !sendsNow && lacksEntries && isSteady(peer);\n",
    replace:
      "    peer.deferred = !sendsNow && lacksEntries && isSteady(peer);\n    if (peer.deferred) peer.maybeUpdate(r.log.lastIndex);\n",
  },
  {
    name: "held-back-for-ever",
    pitfall: "10",
    what: "deferred entries are never sent",
    file: "src/raft/replication.ts",
    find: "  peer.deferred = false;\n",
    replace: "  return;\n",
  },
  {
    name: "one-save-vouches-for-the-next",
    pitfall: "13",
    what: "messages that depend on several saves are sent when only the first save is durable",
    file: "src/manager/raft-driver.ts",
    find: "if (first === undefined || !first.durable) break;",
    replace: "if (first === undefined) break;",
  },
  {
    name: "window-never-opens",
    pitfall: "19",
    what: "acknowledged appends never leave the in-flight window",
    file: "src/raft/leader.ts",
    find: "} else peer.inflights.freeThrough(reply.index);",
    replace: "}",
  },
  {
    name: "window-without-limit",
    pitfall: "19",
    what: "appends to an unresponsive peer are sent without limit",
    file: "src/raft/progress.ts",
    find: "return this.count >= this.#messagesMax || this.#bytes >= this.#bytesMax;",
    replace: "return false;",
    only: "conformance",
  },
  {
    name: "hint-ignored",
    pitfall: "Raft 5.3",
    what: "a leader whose append was rejected ignores the follower's hint and retries one entry at a time",
    file: "src/raft/progress.ts",
    find: "this.next = Math.max(Math.min(refused, hint + 1), this.match + 1);",
    replace: "this.next = Math.max(refused, this.match + 1);",
    only: "conformance",
  },
  {
    name: "probe-stays-paused",
    pitfall: "10",
    what: "a peer whose probe was lost is never probed again",
    file: "src/raft/leader.ts",
    find: "  peer.active = true;\n  peer.appendFlowPaused = false;\n",
    replace: "  peer.active = true;\n",
  },
];

const snapshotsAndMembers: readonly Mutant[] = [
  {
    name: "old-snapshot-installed",
    pitfall: "11",
    what: "a snapshot older than the commit index replaces the log (camunda #6092)",
    file: "src/raft/follower.ts",
    find: "if (snapshot.index <= r.log.committed) return false;",
    replace: "",
  },
  {
    name: "snapshot-drops-suffix",
    pitfall: "11",
    what: "a snapshot whose last entry is in the log drops the entries after it",
    file: "src/raft/follower.ts",
    find: "if (r.log.matches(snapshot.index, snapshot.term)) {",
    replace: "if (r.log.matches(snapshot.index, snapshot.term) && r.term < 0) {",
  },
  {
    name: "snapshot-without-membership",
    pitfall: "11",
    what: "the membership in a snapshot is not applied",
    file: "src/raft/follower.ts",
    find: "  r.membership = snapshot.membership;\n",
    replace: "",
  },
  {
    name: "lost-snapshot-not-heard-of",
    pitfall: "11",
    what: "a peer whose snapshot was lost in transit waits for it forever",
    file: "src/raft/core.ts",
    find: "if (peer !== undefined) endSnapshot(peer, ok);",
    replace: "if (peer !== undefined && ok) endSnapshot(peer, ok);",
  },
  {
    name: "two-snapshots-close-together",
    pitfall: "11",
    what: "installing one snapshot also marks the next one as installed (etcd #18055)",
    file: "src/raft/log.ts",
    find: "if (this.#pendingSnapshot === null || this.#pendingSnapshot.index !== index) return;",
    replace: "if (this.#pendingSnapshot === null) return;",
  },
  {
    name: "second-change-while-one-is-pending",
    pitfall: "7",
    what: "a membership change is proposed before the previous one is applied",
    file: "src/raft/leader.ts",
    find: 'if (r.membershipPendingIndex > r.log.applied) return "membership-pending";',
    replace: "",
  },
  {
    name: "change-counts-when-appended",
    pitfall: "8",
    what: "a membership change takes effect when it is appended, and is not reverted when its entry is replaced",
    file: "src/raft/core.ts",
    find: "    const entries = r.log.nextUnstable();\n",
    replace:
      '    const entries = r.log.nextUnstable();\n    for (const entry of entries) if (entry.kind === "membership") applyConfChange(r, entry);\n',
  },
  {
    name: "joint-commits-by-one-half",
    pitfall: "7",
    what: "in a joint membership the incoming voters alone can commit",
    file: "src/raft/quorum.ts",
    find: "    majorityCommitted(membership.outgoing, matched),\n",
    replace: "",
  },
  {
    name: "joint-elects-by-one-half",
    pitfall: "7",
    what: "in a joint membership the incoming voters alone can elect a leader",
    file: "src/raft/quorum.ts",
    find: "if (incoming === outgoing) return incoming;",
    replace: "return incoming;",
  },
  {
    name: "two-voters-at-once",
    pitfall: "7",
    what: "several voters change in one step without a joint membership",
    file: "src/raft/membership.ts",
    find: 'if (change.transition !== "auto" || change.changes.length > 1) {',
    replace: 'if (change.transition !== "auto") {',
  },
  {
    name: "learner-counts",
    pitfall: "22",
    what: "a learner is counted in the commit quorum",
    file: "src/raft/replication.ts",
    find: "const index = jointCommitted(r.membership, (id)",
    replace:
      "const index = jointCommitted({ ...r.membership, voters: [...r.membership.voters, ...r.membership.learners] }, (id)",
  },
  {
    name: "removed-leader-stays",
    pitfall: "9",
    what: "a removed leader does not step down",
    file: "src/raft/apply-conf-change.ts",
    find: "if (r.config.stepDownOnRemoval) becomeFollower(r, r.term, null);",
    replace: "",
  },
  {
    name: "transfer-never-given-up",
    pitfall: "18",
    what: "a leadership transfer to an unreachable peer blocks proposals forever",
    file: "src/raft/tick.ts",
    find: "    r.transferee = null;\n",
    replace: "",
  },
];

const reads: readonly Mutant[] = [
  {
    name: "read-before-own-commit",
    pitfall: "12",
    what: "a new leader serves reads before it has committed an entry of its term",
    file: "src/raft/leader.ts",
    find: "  if (!r.committedInTerm()) {\n",
    replace: "  if (!r.committedInTerm() && r.term < 0) {\n",
  },
  {
    name: "read-without-quorum",
    pitfall: "12",
    what: "a single acknowledgment confirms a round of reads",
    file: "src/raft/read-index.ts",
    find: "if (isQuorum(round.acknowledged)) confirmed = position + 1;",
    replace: "confirmed = position + 1;",
  },
  {
    name: "read-before-applied",
    pitfall: "12",
    what: "a confirmed read is served before its index is applied",
    file: "src/manager/raft-driver.ts",
    find: "if (read.index <= this.#applied) done.push(read.readId);",
    replace: "if (read.index >= 0) done.push(read.readId);",
  },
  {
    name: "lease-without-promise",
    pitfall: "12",
    what: "a peer that renewed the leader's lease votes for another candidate before the lease expires",
    file: "src/raft/election.ts",
    find: "? r.leaderSilentTicks < r.config.electionTicks\n",
    replace: "? r.leaderSilentTicks < 0\n",
  },
  {
    name: "lease-outlives-transfer",
    pitfall: "12",
    what: "a leader that has transferred leadership still serves reads under its lease",
    file: "src/raft/leader.ts",
    find: "  r.lease?.forfeit();\n",
    replace: "",
  },
  {
    name: "lease-too-long",
    pitfall: "21",
    what: "a lease outlasts the period in which the followers refuse to vote",
    file: "src/raft/election.ts",
    find: "new Lease((electionTicks - leaseMarginTicks) * leaseClock.tickMs)",
    replace: "new Lease(2 * electionTicks * leaseClock.tickMs)",
  },
];

const storage: readonly Mutant[] = [
  {
    name: "sent-before-saved",
    pitfall: "2",
    what: "the driver immediately sends messages that must wait for the disk",
    file: "src/manager/raft-driver.ts",
    find: "if (!appliesFirst) this.#notices.send(ready.messages);",
    replace:
      "if (!appliesFirst) this.#notices.send([...ready.messages, ...ready.messagesAfterAppend]);",
  },
  {
    name: "saved-without-sync",
    pitfall: "2",
    what: "a log record is written but not synced (robustmq #2039)",
    file: "src/io/raft-log/segmented-log.ts",
    find: "    await this.#file.sync(mayBlock);\n",
    replace: "",
  },
  {
    name: "saved-in-place-without-sync",
    pitfall: "2",
    what: "a log record that is saved in place is written but not synced",
    file: "src/io/raft-log/segmented-log.ts",
    find: "      this.#file.syncNow();\n",
    replace: "",
  },
  {
    name: "promises-not-written",
    pitfall: "2",
    what: "a save of only the term and vote is deferred like a save of only the commit index",
    file: "src/io/raft-log/sync/group.ts",
    find: "termOrVoteChanged ||= next.term !== current.term || next.vote !== current.vote;",
    replace: "",
  },
  {
    name: "failed-sync-ignored",
    pitfall: "3",
    what: "a failed sync is treated as successful",
    file: "src/io/raft-log/segmented-log.ts",
    find: "    await this.#file.sync(mayBlock);\n",
    replace: "    await this.#file.sync(mayBlock).catch(() => {});\n",
  },
  {
    name: "failed-sync-tried-again",
    pitfall: "3",
    what: "a failed sync is retried, and the retry falsely reports success (rostam #94)",
    file: "src/io/raft-log/segmented-log.ts",
    find: "    await this.#file.sync(mayBlock);\n",
    replace: "    await this.#file.sync(mayBlock).catch(() => this.#file.sync());\n",
  },
  {
    name: "page-cache-believed",
    pitfall: "3",
    what: "after a failed sync and a restart, data in the page cache is treated as durable",
    file: "src/io/raft-log/raft-log.ts",
    find: "if (recovered.writeOffset > startOffset)\n    file.write(segmentData.subarray(startOffset, recovered.writeOffset), startOffset);",
    replace: "",
  },
  {
    name: "checksum-not-checked",
    pitfall: "4",
    what: "a record is read without verifying its checksum",
    file: "src/io/raft-log/format.ts",
    find: "if (head.getUint32(8, true) !== recordChecksum(recordData)) return null;",
    replace: "",
  },
  {
    name: "damage-cut",
    pitfall: "4",
    what: "corruption before valid records is truncated like a torn tail",
    file: "src/io/raft-log/recovery.ts",
    find: "    if (nextValidOffset !== null) {\n",
    replace: "    if (nextValidOffset !== null && nextValidOffset < 0) {\n",
  },
  {
    name: "torn-header-refused",
    pitfall: "4",
    what: "a segment whose first write was torn is treated as corrupt, and the manager never starts again",
    file: "src/io/raft-log/recovery.ts",
    find: "if (!isUnwritten || !isLast || (isFirst && number !== 1)) {",
    replace: "if (isUnwritten || !isLast || (isFirst && number !== 1)) {",
  },
  {
    name: "full-disk-loses-snapshot",
    pitfall: "5",
    what: "a snapshot that failed on a full disk is treated as written",
    file: "src/io/raft-log/segmented-log.ts",
    find: 'if (!isDiskFullError(error)) throw this.#fail("writing a snapshot of the raft log", error);',
    replace: "if (isDiskFullError(error)) return null;",
  },
  {
    name: "segment-name-not-synced",
    pitfall: "6",
    what: "the directory is not synced after a new segment is renamed",
    file: "src/io/raft-log/segmented-log.ts",
    find: "    await this.#disk.rename(SPARE_NAME, name);\n    await this.#disk.syncDirectory();\n",
    replace: "    await this.#disk.rename(SPARE_NAME, name);\n",
  },
  {
    name: "snapshot-name-not-synced",
    pitfall: "6",
    what: "the directory is not synced after a snapshot is renamed",
    file: "src/io/raft-log/segmented-log.ts",
    find: ".tmp`, name);\n    await this.#disk.syncDirectory();\n",
    replace: ".tmp`, name);\n",
  },
  {
    name: "compacted-before-snapshot-is-durable",
    pitfall: "11",
    what: "entries are dropped before the snapshot that covers them is on the disk",
    file: "src/io/raft-log/segmented-log.ts",
    find: "const keyId = await this.#writeCompactionSnapshot(snapshot);",
    replace: "const keyId = null; void this.#writeCompactionSnapshot(snapshot).catch(() => {});",
  },
  {
    name: "compaction-removes-too-much",
    pitfall: "11",
    what: "a compaction removes the segment that holds the first entries to keep",
    file: "src/io/raft-log/segmented-log.ts",
    find: "const unneeded = (next < 0 ? this.#segments.length : next) - 1;",
    replace: "const unneeded = next < 0 ? this.#segments.length - 1 : next;",
  },
  {
    name: "group-loses-entries",
    pitfall: "14",
    what: "when saves are merged into one record, only the entries of the last save are written",
    file: "src/io/raft-log/sync/group.ts",
    find: "return [...kept, ...entries];",
    replace: "return entries;",
  },
  {
    name: "stale-bytes-of-a-vote",
    pitfall: "20",
    what: "a cached buffer is not refreshed, so the wrong vote is written",
    file: "src/io/raft-log/format.ts",
    find: "if (lastVote?.vote !== vote) lastVote",
    replace: "if (lastVote?.bytes.length !== vote.length) lastVote",
  },
];

/** All mutants. Their names are unique. */
export const mutants: readonly Mutant[] = [
  ...elections,
  ...replication,
  ...snapshotsAndMembers,
  ...reads,
  ...storage,
];

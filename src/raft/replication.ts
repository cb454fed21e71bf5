/** The leader's side of replication, which sends entries to peers and advances the commit index. */
import { assert, present } from "../lib/assert.ts";
import { SNAPSHOT_WAIT_ELECTIONS_MAX } from "./limits.ts";
import { entryBytes } from "./log.ts";
import { type Progress, toPeerProgress } from "./progress.ts";
import { jointCommitted, jointVote } from "./quorum.ts";
import { deferAppends } from "./quorum-first.ts";
import { eventState, type RaftState, send, sendAfterAppend } from "./state.ts";
import { traceProposal, traceStep } from "./trace-emit.ts";
import type { Entry, PeerId } from "./types.ts";

/**
 * Appends entries to the leader's log and returns the first new index. The leader acknowledges them
 * to itself with a message that waits until the Ready is saved. As with any peer, its copy counts
 * only once it is durable (etcd #14370).
 */
export function appendAsLeader(
  r: RaftState,
  proposals: readonly Pick<Entry, "kind" | "data">[],
): number {
  assert(r.role === "leader", "only a leader appends on its own");
  assert(proposals.length > 0, "an append has entries");
  const first = r.log.lastIndex + 1;
  if (r.config.trace !== undefined) for (const proposal of proposals) traceProposal(r, proposal);
  r.log.append(
    proposals.map(({ kind, data }, offset) => ({
      index: first + offset,
      term: r.term,
      kind,
      data,
    })),
  );
  for (const { data } of proposals) r.uncommittedBytes += data.length;
  r.selfAckDue = true;
  if (r.config.sendAppendsImmediately) flushSelfAck(r);
  scheduleAppends(r);
  return first;
}

/**
 * Queues a single acknowledgement from the leader to itself for all entries that it has appended.
 */
export function flushSelfAck(r: RaftState): void {
  if (!r.selfAckDue) return;
  assert(r.role === "leader", "only a leader acknowledges itself");
  r.selfAckDue = false;
  sendAfterAppend(r, {
    kind: "append-reply",
    from: r.id,
    to: r.id,
    term: r.term,
    index: r.log.lastIndex,
    rejected: false,
    hintIndex: 0,
    hintTerm: 0,
  });
}

/** Schedules an append to every other member, to deliver new entries or a new commit index. */
export function scheduleAppends(r: RaftState): void {
  r.appendsDue = true;
  if (r.config.sendAppendsImmediately) flushAppends(r);
}

/** Sends the appends that are due, to every other member. */
export function flushAppends(r: RaftState): void {
  if (!r.appendsDue) return;
  r.appendsDue = false;
  assert(r.role === "leader", "only a leader has pending appends");
  deferAppends(r);
  for (const peer of r.peers.values()) {
    if (peer.id !== r.id) sendAppend(r, peer, true);
  }
}

/**
 * Sends `peer` its missing entries if its window allows, or a snapshot if they are compacted. An
 * empty append, which probes or carries the commit index, is sent only with `sendIfEmpty`. Returns
 * false if nothing was sent.
 */
export function sendAppend(r: RaftState, peer: Progress, sendIfEmpty: boolean): boolean {
  assert(r.role === "leader", "only a leader sends appends");
  assert(peer.id !== r.id, "a leader sends nothing to itself");
  if (peer.isPaused()) return false;
  assert(peer.next <= r.log.lastIndex + 1, "nothing beyond the leader's log is sent");
  const prevIndex = peer.next - 1;
  const prevTerm = r.log.term(prevIndex);
  if (prevTerm === null) return sendSnapshot(r, peer);
  const windowOpen = peer.state !== "replicate" || !peer.inflights.isFull();
  const entries = windowOpen
    ? r.log.slice(peer.next, r.log.lastIndex, r.config.appendBytesMax)
    : [];
  if (entries.length === 0 && !sendIfEmpty) return false;
  send(r, {
    kind: "append",
    from: r.id,
    to: peer.id,
    term: r.term,
    prevIndex,
    prevTerm,
    entries,
    commit: r.log.committed,
  });
  peer.recordSent(entries.length, totalBytes(entries));
  peer.sentCommitThrough(r.log.committed);
  return true;
}

/** Sends `peer` the entries that were deferred for it (raft/quorum-first.ts). */
export function sendDeferredTo(r: RaftState, peer: Progress): void {
  if (!peer.deferred) return;
  assert(r.role === "leader", "only a leader defers entries");
  peer.deferred = false;
  while (sendAppend(r, peer, false)) {
    if (peer.state !== "replicate") break;
  }
}

export function sendDeferred(r: RaftState): void {
  for (const peer of r.peers.values()) sendDeferredTo(r, peer);
}

function sendSnapshot(r: RaftState, peer: Progress): boolean {
  // A snapshot for an unresponsive peer would be lost.
  if (!peer.active) {
    r.config.onEvent?.(
      { kind: "snapshot-held-back", progress: toPeerProgress(peer) },
      eventState(r),
    );
    return false;
  }
  const snapshot = present(r.log.snapshot, "the snapshot of a compacted log");
  const { firstIndex } = r.log;
  r.config.onEvent?.(
    { kind: "snapshot-sent", snapshot, progress: toPeerProgress(peer), firstIndex },
    eventState(r),
  );
  peer.becomeSnapshot(snapshot.index);
  r.config.onEvent?.({ kind: "replication-paused", progress: toPeerProgress(peer) }, eventState(r));
  send(r, { kind: "snapshot", from: r.id, to: peer.id, term: r.term, snapshot });
  return true;
}

/** Sends a heartbeat to every other member. It carries the read round `readId`, if any. */
export function broadcastHeartbeat(r: RaftState, readId: number | null): void {
  assert(r.role === "leader", "only a leader sends heartbeats");
  if (readId !== null && r.lease !== null && r.config.leaseClock !== undefined) {
    r.lease.recordSent(readId, r.config.leaseClock.now());
  }
  for (const peer of r.peers.values()) {
    if (peer.id === r.id) continue;
    // Cap the commit index at the peer's match index, because the peer may lack later entries.
    const commit = Math.min(peer.match, r.log.committed);
    send(r, { kind: "heartbeat", from: r.id, to: peer.id, term: r.term, commit, readId });
    peer.sentCommit = Math.max(peer.sentCommit, commit);
  }
}

/**
 * Commits the entries that a quorum has, and returns true if the commit index advanced. Only
 * entries of the current term are committed by counting replicas. Earlier entries are committed
 * with them (Raft 5.4.2, Figure 8).
 */
export function commitByQuorum(r: RaftState): boolean {
  assert(r.role === "leader", "only a leader commits by counting");
  const index = jointCommitted(r.membership, (id) => r.peers.get(id)?.match ?? null);
  if (index <= r.log.committed || r.log.term(index) !== r.term) return false;
  r.log.commitThrough(index);
  if (r.config.trace !== undefined) traceStep(r, "Commit");
  return true;
}

/** Returns whether a quorum has responded since the last check. */
export function quorumActive(r: RaftState): boolean {
  const result = jointVote(r.membership, (id) => id === r.id || (r.peers.get(id)?.active ?? false));
  return result === "won";
}

/** Resets the peers' `active` flags for the next quorum check. */
export function resetActive(r: RaftState): void {
  for (const peer of r.peers.values()) {
    peer.wasActive = peer.active;
    peer.active = peer.id === r.id;
  }
}

/** Whether `acknowledged` and the leader itself are a quorum. */
export function isQuorum(r: RaftState, acknowledged: ReadonlySet<PeerId>): boolean {
  return jointVote(r.membership, (id) => id === r.id || acknowledged.has(id)) === "won";
}

/**
 * Runs once per election timeout. A snapshot without a reported result is eventually treated as
 * lost.
 */
export function ageSnapshots(r: RaftState): void {
  for (const peer of r.peers.values()) {
    if (peer.state !== "snapshot") continue;
    assert(peer.pendingSnapshot > 0, "a snapshot in flight has an index");
    peer.snapshotAgeInTimeouts += 1;
    if (peer.snapshotAgeInTimeouts >= SNAPSHOT_WAIT_ELECTIONS_MAX) endSnapshot(peer, false);
  }
}

/**
 * Handles the end of a snapshot transfer. Whatever the result, nothing more is sent until the peer
 * responds.
 */
export function endSnapshot(peer: Progress, ok: boolean): void {
  if (peer.state !== "snapshot") return;
  if (!ok) peer.pendingSnapshot = 0;
  peer.becomeProbe();
  peer.appendFlowPaused = true;
}

function totalBytes(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entryBytes(entry);
  return bytes;
}

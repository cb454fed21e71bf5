/** A follower's handling of its leader's messages: appends, heartbeats and snapshots. */
import { assert } from "../lib/assert.ts";
import {
  eventState,
  type RaftState,
  rebuildPeers,
  recordLeaderContact,
  send,
  sendAfterAppend,
} from "./state.ts";
import { traceMembership } from "./trace-emit.ts";
import type { Message } from "./types.ts";

/** Appends the leader's entries, or rejects them with a hint about where the two logs may match. */
export function onAppend(r: RaftState, message: Extract<Message, { kind: "append" }>): void {
  recordLeaderContact(r, message.from);
  // The leader also has all entries that are committed here, so ask it to continue after them.
  if (message.prevIndex < r.log.committed) {
    acknowledge(r, message.from, r.log.committed);
    return;
  }
  if (r.config.onEvent !== undefined) emitConflictEvents(r, message);
  const last = r.log.appendAfter(
    message.prevIndex,
    message.prevTerm,
    message.entries,
    message.commit,
  );
  if (last !== null) {
    acknowledge(r, message.from, last);
    return;
  }
  r.config.onEvent?.(
    { kind: "append-refused", message, ownTerm: r.log.term(message.prevIndex) ?? 0 },
    eventState(r),
  );
  const hint = r.log.conflictByTerm(Math.min(message.prevIndex, r.log.lastIndex), message.prevTerm);
  sendAfterAppend(r, {
    kind: "append-reply",
    from: r.id,
    to: message.from,
    term: r.term,
    index: message.prevIndex,
    rejected: true,
    hintIndex: hint.index,
    hintTerm: hint.term,
  });
}

/** Emits events if entries of `message` replace entries in the local log. */
function emitConflictEvents(r: RaftState, message: Extract<Message, { kind: "append" }>): void {
  if (!r.log.matches(message.prevIndex, message.prevTerm)) return;
  const firstConflict = message.entries.find(({ index, term }) => !r.log.matches(index, term));
  if (firstConflict === undefined || firstConflict.index > r.log.lastIndex) return;
  const localTerm = r.log.term(firstConflict.index) ?? 0;
  const { index, term } = firstConflict;
  r.config.onEvent?.(
    { kind: "append-conflict", index, own: localTerm, theirs: term },
    eventState(r),
  );
  r.config.onEvent?.(
    { kind: "entries-replaced", from: index, undurableFrom: r.log.durable + 1 },
    eventState(r),
  );
}

/** Records that the leader is alive and advances the commit index. */
export function onHeartbeat(r: RaftState, message: Extract<Message, { kind: "heartbeat" }>): void {
  recordLeaderContact(r, message.from);
  r.log.commitThrough(message.commit);
  const reply = { from: r.id, to: message.from, term: r.term, readId: message.readId };
  // A heartbeat reply only confirms the current leader, so it need not wait for the disk. With
  // lease reads, it also promises not to vote for a while. After a restart, only a saved term shows
  // that such a promise may exist.
  if (r.config.readMode === "lease") sendAfterAppend(r, { kind: "heartbeat-reply", ...reply });
  else send(r, { kind: "heartbeat-reply", ...reply });
}

/**
 * Installs a snapshot if it is ahead of the log. If the log already has the snapshot's last entry,
 * the log is kept.
 */
export function onSnapshot(r: RaftState, message: Extract<Message, { kind: "snapshot" }>): void {
  recordLeaderContact(r, message.from);
  const { snapshot } = message;
  if (!installSnapshot(r, snapshot))
    r.config.onEvent?.({ kind: "snapshot-ignored", snapshot }, eventState(r));
  // Whether or not the snapshot was installed, both logs match up to this peer's commit index.
  acknowledge(r, message.from, r.log.committed);
}

function installSnapshot(
  r: RaftState,
  snapshot: Extract<Message, { kind: "snapshot" }>["snapshot"],
): boolean {
  assert(r.role === "follower", "only a follower takes a snapshot");
  if (snapshot.index <= r.log.committed) return false;
  // The snapshot's membership may not include this peer, because the entry that adds a new learner
  // can come after the snapshot.
  if (r.log.matches(snapshot.index, snapshot.term)) {
    r.config.onEvent?.({ kind: "snapshot-known", snapshot }, eventState(r));
    r.log.commitThrough(snapshot.index);
    return false;
  }
  const { applying, durable, inProgress } = r.log;
  r.config.onEvent?.(
    { kind: "snapshot-restores", snapshot, applying, durable, inProgress },
    eventState(r),
  );
  r.log.install(snapshot);
  if (r.config.trace !== undefined) traceMembership(r, snapshot.membership);
  r.membership = snapshot.membership;
  rebuildPeers(r);
  assert(r.log.committed === snapshot.index, "an installed snapshot is committed");
  r.config.onEvent?.({ kind: "membership-in-effect", membership: r.membership }, eventState(r));
  r.config.onEvent?.({ kind: "snapshot-restored", snapshot }, eventState(r));
  return true;
}

function acknowledge(r: RaftState, leader: string, index: number): void {
  assert(index <= r.log.lastIndex, "only what is in the log is acknowledged");
  sendAfterAppend(r, {
    kind: "append-reply",
    from: r.id,
    to: leader,
    term: r.term,
    index,
    rejected: false,
    hintIndex: 0,
    hintTerm: 0,
  });
}

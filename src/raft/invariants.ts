/**
 * The invariants of a core. They are checked after every call, also in production, so that a
 * violation stops the process before it can affect other peers.
 */
import { assert } from "../lib/assert.ts";
import type { RaftState } from "./state.ts";

/**
 * Asserts the invariants of `r` in constant time. The invariants of each peer's progress are
 * asserted where it changes (progress.ts, replication.ts).
 */
export function checkInvariants(r: RaftState): void {
  const { log } = r;
  assert(log.firstIndex - 1 <= log.committed, "only committed entries are compacted");
  assert(log.applied <= log.committed, "only committed entries are applied");
  assert(log.committed <= log.lastIndex, "the commit index is within the log");
  assert(log.durable <= log.lastIndex, "the durable index is within the log");
  assert(
    log.lastTerm <= r.term || log.lastIndex === log.snapshot?.index,
    "no entry has a later term than the peer, except for its initial snapshot",
  );
  assert(
    (r.role === "leader") === (r.leader === r.id),
    "role is leader exactly if leader is this node",
  );
  assert(r.transferee === null || r.role === "leader", "only a leader transfers leadership");
  assert(!r.appendsDue || r.role === "leader", "only a leader has pending appends");
  if (r.role === "candidate" || r.role === "leader") {
    assert(r.vote === r.id, "a candidate or leader has voted for itself");
  }
  if (r.role === "candidate" || r.role === "precandidate") {
    assert(r.leader === null, "a candidate knows no leader");
  }
  if (r.role !== "leader") return;
  assert(r.peers.has(r.id) || !r.config.stepDownOnRemoval, "a leader is a member");
}

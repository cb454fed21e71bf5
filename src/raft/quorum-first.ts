/**
 * Thrifty replication (Moraru et al., EPaxos, SOSP 2013). A small batch of new entries is first
 * sent only to as many voters as a quorum needs, so that the other peers do not compete with them
 * for CPU, network and disk. The other peers receive the entries in a batch when the driver calls
 * sendDeferred(), or on the next tick.
 */
import { assert } from "../lib/assert.ts";
import { DEFERRED_LAG_MAX } from "./limits.ts";
import { isJoint } from "./membership.ts";
import type { Progress } from "./progress.ts";
import type { RaftState } from "./state.ts";

/**
 * Marks the peers for which new entries are deferred. It runs before the entries are sent. Nothing
 * is deferred while other entries are in flight or the cluster is unstable. In that case,
 * previously deferred entries are sent too.
 */
export function deferAppends(r: RaftState): void {
  assert(r.role === "leader", "only a leader defers entries");
  if (r.config.deferEntriesMax === 0 || !r.log.hasNextUnstable()) return;
  const quorum = minimalQuorum(r);
  for (const peer of r.peers.values()) {
    const lag = r.log.lastIndex - peer.match;
    const awaitsOwnProposal = peer.lastProposedIndex > peer.match;
    const sendsNow =
      quorum === null || quorum.includes(peer) || awaitsOwnProposal || lag > DEFERRED_LAG_MAX;
    const lacksEntries = peer.id !== r.id && peer.next <= r.log.lastIndex;
    peer.deferred = !sendsNow && lacksEntries && isSteady(peer);
  }
}

/** Returns the leader's last index if entries are deferred for any peer, and null otherwise. */
export function deferredThrough(r: RaftState): number | null {
  if (r.role !== "leader" || r.config.deferEntriesMax === 0) return null;
  for (const peer of r.peers.values()) if (peer.deferred) return r.log.lastIndex;
  return null;
}

/**
 * Returns the voters that form a quorum with the leader, or null if entries must go to all peers.
 * Among the voters that lack only the new entries, it prefers those that most recently acknowledged
 * an entry before its commit.
 */
function minimalQuorum(r: RaftState): readonly Progress[] | null {
  const { membership, log, config } = r;
  const isStable = r.transferee === null && r.membershipPendingIndex <= log.applied;
  if (!isStable || isJoint(membership) || !membership.voters.includes(r.id)) return null;
  // With entries already in flight, each message carries several, so deferring would save little.
  if (log.inProgress > log.committed) return null;
  if (log.lastIndex - log.committed > config.deferEntriesMax) return null;
  const needed = Math.floor(membership.voters.length / 2);
  const candidates: Progress[] = [];
  for (const id of membership.voters) {
    if (id === r.id) continue;
    const peer = r.peers.get(id);
    if (peer === undefined || !isSteady(peer)) return null;
    if (peer.match === log.committed && peer.next === log.committed + 1) candidates.push(peer);
  }
  if (candidates.length < needed) return null;
  return candidates.sort((a, b) => b.lastAckBeforeCommit - a.lastAckBeforeCommit).slice(0, needed);
}

/** Returns whether the peer is replicating normally and has responded recently. */
function isSteady(peer: Progress): boolean {
  return peer.state === "replicate" && peer.active && !peer.appendFlowPaused;
}

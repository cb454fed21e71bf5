/** The limits and defaults of the Raft core, and the validation of its configuration. */
import { assert } from "../lib/assert.ts";
import type { RaftConfig } from "./config.ts";

/**
 * Maximum payload size of one entry. A larger proposal is rejected as invalid, because it would
 * stall replication.
 */
export const ENTRY_BYTES_MAX: number = 8 * 1024 * 1024;
/** An upper estimate of an entry's size on the wire and on disk, excluding its payload. */
export const ENTRY_OVERHEAD_BYTES: number = 32;
/**
 * Maximum number of reads waiting for a heartbeat round or the leader's first commit. Further reads
 * are dropped and must be retried.
 */
export const READS_WAITING_MAX: number = 16_384;
/** Maximum number of empty read rounds (heartbeats that renew a lease) waiting for a quorum. */
export const READ_ROUNDS_MAX: number = 1_024;
/**
 * Maximum number of saves in flight with asyncStorageWrites. At this limit, hasReady() returns
 * false until a save completes.
 */
export const SAVES_IN_FLIGHT_MAX: number = 1_024;
/**
 * Maximum number of voters and learners combined. More managers would add work without any benefit.
 */
export const MEMBERS_MAX: number = 31;
/** Maximum number of changes in one MembershipChange. */
export const MEMBERSHIP_CHANGES_MAX: number = 2 * MEMBERS_MAX;
/** Maximum length of a PeerId, in UTF-16 code units. */
export const PEER_ID_LENGTH_MAX: number = 64;
/**
 * The number of election timeouts after which a snapshot without a reported result is considered
 * lost, and the peer is probed again. This is only a safety net, because the transport reports
 * every result. It is long because a snapshot of several gigabytes takes minutes, and would never
 * arrive if it were restarted too early.
 */
export const SNAPSHOT_WAIT_ELECTIONS_MAX: number = 120;
/**
 * Maximum number of ticks that a follower waits before campaigning after the connection to its
 * leader closes.
 */
export const CAMPAIGN_SOON_TICKS_MAX: number = 4;

/**
 * Maximum number of entries by which a peer may lag while entries are deferred for it. Beyond this,
 * it receives them immediately.
 */
export const DEFERRED_LAG_MAX: number = 256;

/** Maximum number of unconfirmed heartbeat rounds that a lease tracks. */
export const LEASE_ROUNDS_MAX: number = 1_024;
/**
 * Minimum leaseMarginTicks: one tick for the offset between two peers' ticks, and one for clock
 * drift.
 */
const LEASE_MARGIN_TICKS_MIN: number = 2;

/**
 * Defaults for a cluster on one network with a tick of 50 to 100 ms. The caller provides `id` and
 * `random`.
 */
export const RAFT_DEFAULTS: Omit<RaftConfig, "id" | "random"> = {
  electionTicks: 10,
  heartbeatTicks: 1,
  appendBytesMax: 1024 * 1024,
  inflightMessagesMax: 256,
  inflightBytesMax: 16 * 1024 * 1024,
  uncommittedBytesMax: 64 * 1024 * 1024,
  committedBytesPerReadyMax: 4 * 1024 * 1024,
  asyncStorageWrites: false,
  requestVotesBeforeSave: false,
  sendAppendsImmediately: false,
  deferEntriesMax: 0,
  preVote: true,
  checkQuorum: true,
  stepDownOnRemoval: true,
  disableProposalForwarding: false,
  disableMembershipValidation: false,
  refusedMembership: "told",
  rejectionsCarryCommit: true,
  readMode: "quorum",
  leaseMarginTicks: 2,
};

/** Asserts that a configuration is valid. An invalid one is a bug in the daemon. */
export function validateConfig(config: RaftConfig): void {
  const counts: readonly (keyof RaftConfig)[] = [
    "electionTicks",
    "heartbeatTicks",
    "appendBytesMax",
    "inflightMessagesMax",
    "inflightBytesMax",
    "uncommittedBytesMax",
    "committedBytesPerReadyMax",
    "leaseMarginTicks",
  ];
  for (const name of counts) {
    const value = config[name];
    assert(Number.isSafeInteger(value) && Number(value) > 0, `raft ${name} is a positive integer`);
  }
  const deferred = config.deferEntriesMax;
  assert(
    Number.isSafeInteger(deferred) &&
      deferred >= 0 &&
      (deferred === 0 || !config.sendAppendsImmediately),
    "raft deferEntriesMax is a non-negative integer, and 0 if sendAppendsImmediately is set",
  );
  assert(isPeerId(config.id), "raft id is a name of 1 to 64 characters");
  assert(
    config.electionTicks > config.heartbeatTicks,
    "raft electionTicks is above heartbeatTicks, or every follower would lose its leader between heartbeats",
  );
  assert(
    config.inflightBytesMax >= config.appendBytesMax,
    "raft inflightBytesMax holds at least one full append",
  );
  if (config.readMode === "lease") {
    assert(
      config.checkQuorum,
      "raft lease reads need checkQuorum, because otherwise a leader may be replaced at any moment",
    );
    assert(config.leaseClock !== undefined, "raft lease reads need a leaseClock");
    assert(config.leaseClock.tickMs > 0, "raft leaseClock.tickMs is positive");
    assert(
      config.leaseMarginTicks >= LEASE_MARGIN_TICKS_MIN &&
        config.leaseMarginTicks < config.electionTicks,
      "raft leaseMarginTicks is at least 2 and less than electionTicks",
    );
  }
}

/** Returns whether `id` is a valid peer ID. */
export function isPeerId(id: unknown): id is string {
  return typeof id === "string" && id.length > 0 && id.length <= PEER_ID_LENGTH_MAX;
}

/** The limits of a Raft transport and the constraints between them. Tests use smaller values. */
import { assert } from "../../lib/assert.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import { ENTRY_BYTES_MAX, ENTRY_OVERHEAD_BYTES, RAFT_DEFAULTS } from "../../raft/limits.ts";
import {
  raftConnectionsMax,
  raftFrameBytesMax,
  raftHandshakeMsMax,
  raftLingerMsMax,
  raftPingMs,
  raftQueueBytesMax,
  raftRedialMsMax,
  raftRedialMsMin,
  raftSilentPingsMax,
  raftSnapshotAckMsGoal,
  raftSnapshotChunkBytesMax,
  raftSnapshotPartMsMax,
  raftSnapshotStallMsMax,
  raftSnapshotWindowBytesMax,
  raftSnapshotWindowBytesMin,
  raftSocketBytesMax,
  raftSocketControlBytesMax,
  raftVersionMax,
  raftVersionMin,
} from "../../wire/limits.ts";

/** The defaults and their descriptions are in wire/limits.ts. */
export interface RaftTransportLimits {
  readonly versionMin: number;
  readonly versionMax: number;
  readonly connectionsMax: number;
  readonly greetingMsMax: number;
  readonly lingerMsMax: number;
  readonly redialMsMin: number;
  readonly redialMsMax: number;
  readonly pingMs: number;
  readonly silentPingsMax: number;
  readonly socketBytesMax: number;
  readonly socketControlBytesMax: number;
  readonly queueBytesMax: number;
  readonly snapshotChunkBytesMax: number;
  readonly snapshotWindowBytesMin: number;
  readonly snapshotWindowBytesMax: number;
  readonly snapshotAckMsGoal: number;
  readonly snapshotStallMsMax: number;
  readonly snapshotPartMsMax: number;
  /** Returns the current multiplier for `greetingMsMax` and `silentPingsMax`. */
  readonly timeoutFactor: () => number;
}

export const raftTransportLimits: RaftTransportLimits = {
  versionMin: raftVersionMin,
  versionMax: raftVersionMax,
  connectionsMax: raftConnectionsMax,
  greetingMsMax: raftHandshakeMsMax,
  lingerMsMax: raftLingerMsMax,
  redialMsMin: raftRedialMsMin,
  redialMsMax: raftRedialMsMax,
  pingMs: raftPingMs,
  silentPingsMax: raftSilentPingsMax,
  socketBytesMax: raftSocketBytesMax,
  socketControlBytesMax: raftSocketControlBytesMax,
  queueBytesMax: raftQueueBytesMax,
  snapshotChunkBytesMax: raftSnapshotChunkBytesMax,
  snapshotWindowBytesMin: raftSnapshotWindowBytesMin,
  snapshotWindowBytesMax: raftSnapshotWindowBytesMax,
  snapshotAckMsGoal: raftSnapshotAckMsGoal,
  snapshotStallMsMax: raftSnapshotStallMsMax,
  snapshotPartMsMax: raftSnapshotPartMsMax,
  timeoutFactor: () => 1,
};

/** Asserts that the limits are consistent. Inconsistent limits are a programming error. */
export function validateTransportLimits(limits: RaftTransportLimits): void {
  const largestAppendBytes = Math.max(
    ENTRY_BYTES_MAX + ENTRY_OVERHEAD_BYTES,
    RAFT_DEFAULTS.appendBytesMax,
  );
  assert(2 * limits.snapshotChunkBytesMax < raftFrameBytesMax, "a snapshot chunk fits in a frame");
  assert(largestAppendBytes < raftFrameBytesMax, "an append of the largest entry fits a frame");
  assert(
    limits.versionMin <= limits.versionMax,
    "the minimum wire version does not exceed the maximum",
  );
  assert(
    limits.redialMsMin <= limits.redialMsMax,
    "the minimum redial delay does not exceed the maximum",
  );
  assert(
    limits.snapshotWindowBytesMin > 0 &&
      limits.snapshotWindowBytesMin <= limits.snapshotWindowBytesMax,
    "a snapshot's window has room for a chunk",
  );
  assert(
    limits.socketBytesMax < limits.socketControlBytesMax,
    "votes and heartbeats are still sent when appends are held back",
  );
  assert(
    limits.snapshotStallMsMax > limits.pingMs * limits.silentPingsMax + limits.redialMsMax,
    "a snapshot outlives one lost connection",
  );
}

/** Returns the limits that scale with the daemon's timeouts. */
export function scaledLimits(timeouts: Timeouts): Partial<RaftTransportLimits> {
  const names = [
    "greetingMsMax",
    "lingerMsMax",
    "pingMs",
    "snapshotStallMsMax",
    "snapshotPartMsMax",
  ] as const;
  const { minimumFactor } = timeouts;
  const scaled = Object.fromEntries(
    names.map((name) => [name, raftTransportLimits[name] * minimumFactor]),
  );
  return { ...scaled, timeoutFactor: () => timeouts.factor / minimumFactor };
}

/**
 * Decides what the states of the managers' disks mean for the swarm: who should lead, and which
 * writes are accepted. The functions are pure.
 */
import type { CampaignPolicy, PeerId, RaftStatus } from "../../raft/types.ts";
import { successorLagMax } from "./limits.ts";

/** The states of the disk of a Raft log. Their positions are sent in heartbeats, so only append. */
export const diskStates = [
  "ok",
  /** Saves take seconds. */
  "slow",
  /** The disk is full, and the log is written to its reserve. */
  "full",
  /** The disk is full, and the rest of the reserve is kept for removals. */
  "exhausted",
  /** Saves fail or do not finish. */
  "failed",
] as const;
export type DiskState = (typeof diskStates)[number];

/** The writes that the swarm accepts, from most to fewest. Their positions are sent in heartbeats. */
export const writeModes = [
  "open",
  /** Users cannot add to the state. The controllers and the nodes write as usual. */
  "restricted",
  /** In addition, no task is created. */
  "removals-only",
  "frozen",
] as const;
export type WriteMode = (typeof writeModes)[number];

/** The disk states of the leader and of the managers that have answered it recently. */
export type DiskReports = ReadonlyMap<PeerId, DiskState>;

/** A leader hands over only to a manager of a lower rank, so leadership cannot move in a circle. */
const ranks: Readonly<Record<DiskState, number>> = {
  ok: 0,
  slow: 1,
  full: 1,
  exhausted: 2,
  failed: 3,
};
const modes: Readonly<Record<DiskState, WriteMode>> = {
  ok: "open",
  slow: "open",
  full: "restricted",
  exhausted: "removals-only",
  failed: "frozen",
};

export function campaignPolicy(state: DiskState): CampaignPolicy {
  if (state === "failed") return "never";
  return state === "ok" ? "normal" : "late";
}

/** Returns the voter to which this leader should hand over, or null if it should keep leading. */
export function chooseHealthierLeader(status: RaftStatus, reports: DiskReports): PeerId | null {
  const { id, membership, progress, commit } = status;
  const own = reports.get(id) ?? "ok";
  if (own === "ok" || status.role !== "leader" || membership.outgoing.length > 0) return null;
  // A vote must be saved before it counts. An election that depends on a slow disk may leave the
  // swarm without a leader, which is acceptable only if this leader cannot write at all.
  const canVote = (voter: PeerId): boolean => {
    const state = reports.get(voter) ?? "failed";
    return state !== "failed" && (state !== "slow" || own === "failed");
  };
  if (membership.voters.filter(canVote).length < quorumSize(status)) return null;
  const candidates = progress
    .filter((peer) => membership.voters.includes(peer.id) && canVote(peer.id))
    .filter((peer) => peer.state === "replicate" && commit - peer.match <= successorLagMax)
    .map((peer) => ({ ...peer, rank: ranks[reports.get(peer.id) ?? "failed"] }))
    .filter(({ rank }) => rank < ranks[own])
    .sort((a, b) => a.rank - b.rank || b.match - a.match || (a.id < b.id ? -1 : 1));
  return candidates[0]?.id ?? null;
}

/**
 * Returns the mode that the disks of the best quorum allow. The leader's own disk counts only if
 * it `keepsLeading`. A quorum that does not answer is no problem of the disks.
 */
export function chooseWriteMode(
  status: RaftStatus,
  reports: DiskReports,
  keepsLeading: boolean,
): WriteMode {
  const severity = (state: DiskState): number => writeModes.indexOf(modes[state]);
  const severities = status.membership.voters.flatMap((voter) => {
    const state = reports.get(voter);
    return state === undefined ? [] : [severity(state)];
  });
  const ofQuorum = severities.sort((a, b) => a - b)[quorumSize(status) - 1] ?? 0;
  const ofLeader = keepsLeading ? severity(reports.get(status.id) ?? "ok") : 0;
  return writeModes[Math.max(ofQuorum, ofLeader)] ?? "frozen";
}

function quorumSize({ membership }: RaftStatus): number {
  return Math.floor(membership.voters.length / 2) + 1;
}

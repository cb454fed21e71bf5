/**
 * Handles a tick. A leader sends heartbeats and checks its quorum, and other peers advance their
 * election timeout.
 */
import { campaign } from "./election.ts";
import { heartbeat } from "./leader.ts";
import { ageSnapshots, quorumActive, resetActive, sendDeferred } from "./replication.ts";
import { becomeFollower, eventState, type RaftState } from "./state.ts";

/** Advances time by `count` ticks. The driver chooses the length of a tick. */
export function tick(r: RaftState, count: number): void {
  const wasLeader = r.role === "leader";
  for (let counted = 0; counted < count; counted += 1) {
    if (r.role === "leader") tickLeader(r);
    else tickElection(r);
  }
  if (wasLeader) tickHeartbeat(r);
}

function tickLeader(r: RaftState): void {
  r.electionElapsed += 1;
  // Entries are deferred for one tick at most, even if the driver never calls sendDeferred().
  sendDeferred(r);
  if (r.electionElapsed >= r.config.electionTicks) {
    r.electionElapsed = 0;
    if (r.config.checkQuorum) {
      // A leader without a quorum may have been replaced, so it must step down.
      if (!quorumActive(r)) {
        r.config.onEvent?.({ kind: "quorum-lost" }, eventState(r));
        becomeFollower(r, r.term, null);
        return;
      }
      resetActive(r);
    }
    r.transferee = null;
    ageSnapshots(r);
  }
}

/** The part of a tick that sends a leader's heartbeats. */
export function tickHeartbeat(r: RaftState): void {
  if (r.role !== "leader") return;
  r.heartbeatElapsed += 1;
  if (r.heartbeatElapsed < r.config.heartbeatTicks) return;
  r.heartbeatElapsed = 0;
  heartbeat(r);
}

function tickElection(r: RaftState): void {
  r.electionElapsed += 1;
  r.leaderSilentTicks += 1;
  if (r.campaignInTicks !== null) {
    r.campaignInTicks -= 1;
    if (r.campaignInTicks <= 0) {
      campaign(r, "timeout");
      return;
    }
  }
  const delayTicks = r.campaignPolicy === "late" ? 2 * r.config.electionTicks : 0;
  if (r.electionElapsed < r.electionTimeout + delayTicks || !r.canCampaign()) return;
  r.electionElapsed = 0;
  campaign(r, "timeout");
}

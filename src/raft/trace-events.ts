/**
 * Trace events in etcd's state trace format, which let an external checker verify a core's steps.
 */
import type { PeerId } from "./types.ts";

/**
 * The traced steps, with etcd's names (etcd-io/raft state_trace.go). The checker
 * (conformance/trace/) requires the `state`, `role`, `log` and `conf` fields to be captured at a
 * fixed point:
 * - After the step for InitState, BecomeFollower, BecomeCandidate, BecomeLeader, Commit and Ready.
 * - Before the step takes effect for Replicate, ChangeConf, ApplyConfChange and all Receive events.
 * - Either before or after the vote is recorded for SendRequestVoteResponse.
 *
 * A leader traces each entry that it appends once and in order, as Replicate or, for a membership
 * change, as ChangeConf. A ChangeConf without `changes` leaves a joint configuration. Followers do
 * not trace their entries, because these follow from the messages they receive. Only a leader
 * traces Commit.
 *
 * In a Send event, the log already contains the entries being sent, and the message leaves with the
 * sender's next Ready. As in etcd, pre-votes are not traced. A peer's own vote and acknowledgement
 * may be traced as responses to itself.
 */
export type TraceEventName =
  | "InitState"
  | "BecomeCandidate"
  | "BecomeFollower"
  | "BecomeLeader"
  | "Commit"
  | "Replicate"
  | "ChangeConf"
  | "ApplyConfChange"
  | "Ready"
  | "SendAppendEntriesRequest"
  | "ReceiveAppendEntriesRequest"
  | "SendAppendEntriesResponse"
  | "ReceiveAppendEntriesResponse"
  | "SendRequestVoteRequest"
  | "ReceiveRequestVoteRequest"
  | "SendRequestVoteResponse"
  | "ReceiveRequestVoteResponse"
  | "SendSnapshot"
  | "ReceiveSnapshot";

export type TraceRole = "StateFollower" | "StatePreCandidate" | "StateCandidate" | "StateLeader";

export type TraceMessageType =
  | "MsgApp"
  | "MsgAppResp"
  | "MsgHeartbeat"
  | "MsgHeartbeatResp"
  | "MsgSnap"
  | "MsgVote"
  | "MsgVoteResp";

/** The ID that means "no peer" in a trace. */
export const TRACE_NONE = "0";

export interface TraceMessage {
  readonly type: TraceMessageType;
  readonly term: number;
  readonly from: PeerId;
  readonly to: PeerId;
  /**
   * The number of entries. For MsgSnap, it is the snapshot's index, and `logTerm` and `index` are 0.
   */
  readonly entries: number;
  /** The term at `index` for MsgApp, or the last term for MsgVote. */
  readonly logTerm: number;
  /**
   * The index before the entries for MsgApp, the acknowledged or rejected index for MsgAppResp, or
   * the last index for MsgVote.
   */
  readonly index: number;
  readonly commit: number;
  readonly vote: PeerId;
  readonly reject: boolean;
  readonly rejectHint: number;
}

export interface TraceConfChange {
  readonly changes?: readonly {
    readonly nid: PeerId;
    readonly action: "AddNewServer" | "RemoveServer" | "AddLearner";
  }[];
  /** The incoming voters after the change takes effect. */
  readonly newconf?: readonly PeerId[];
}

export interface TraceEvent {
  readonly name: TraceEventName;
  /** The node that took the step. */
  readonly nid: PeerId;
  readonly state: { readonly term: number; readonly vote: PeerId; readonly commit: number };
  readonly role: TraceRole;
  /** The last index of the log. */
  readonly log: number;
  /** Incoming and outgoing voters. */
  readonly conf: readonly [readonly PeerId[], readonly PeerId[]];
  readonly msg?: TraceMessage;
  readonly prop?: {
    /** Contains `changes` for ChangeConf and `newconf` for ApplyConfChange. */
    readonly cc?: TraceConfChange;
    /** The leader's own progress, for a sent MsgApp. */
    readonly match?: number;
    readonly next?: number;
    /**
     * The term of the last entry, for InitState. This Shoal extension identifies the log after a
     * restart.
     */
    readonly lastTerm?: number;
  };
}

/**
 * Encodes an event as a line of etcd's NDJSON, without the line break. `now` is a Unix time in
 * seconds.
 */
export function encodeTraceEvent(event: TraceEvent, now?: number): string {
  const { name, nid, state, role, log, conf, msg, prop } = event;
  return JSON.stringify({
    level: "debug",
    ...(now === undefined ? {} : { ts: now }),
    caller: "raft/trace-events.ts",
    msg: "trace",
    tag: "trace",
    event: {
      name,
      nid,
      state: { term: state.term, vote: state.vote, commit: state.commit },
      role,
      log,
      conf,
      ...(msg === undefined ? {} : { msg }),
      ...(prop === undefined ? {} : { prop }),
    },
  });
}

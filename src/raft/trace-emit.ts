/**
 * Emits the steps of a core as trace events (see trace-events.ts). Callers first check that
 * `config.trace` is set.
 */
import { present } from "../lib/assert.ts";
import type { RaftConfig } from "./config.ts";
import type { RaftLog } from "./log.ts";
import { decodeMembershipChange } from "./membership.ts";
import type { Progress } from "./progress.ts";
import {
  TRACE_NONE,
  type TraceConfChange,
  type TraceEvent,
  type TraceEventName,
  type TraceMessage,
  type TraceRole,
} from "./trace-events.ts";
import type { Entry, Membership, Message, PeerId, Role } from "./types.ts";

/** The part of a core's state that trace events record. */
interface TracedState {
  readonly config: RaftConfig;
  readonly id: PeerId;
  readonly term: number;
  readonly vote: PeerId | null;
  readonly role: Role;
  readonly log: RaftLog;
  readonly membership: Membership;
  readonly peers: ReadonlyMap<PeerId, Progress>;
}

const ROLES: Readonly<Record<Role, TraceRole>> = {
  follower: "StateFollower",
  precandidate: "StatePreCandidate",
  candidate: "StateCandidate",
  leader: "StateLeader",
};

/** Traces a step that involves no message or entry. */
export function traceStep(r: TracedState, name: TraceEventName): void {
  if (name === "InitState") emit(r, name, { prop: { lastTerm: r.log.lastTerm } });
  else emit(r, name, {});
}

/** Traces an entry that a leader is about to append. */
export function traceProposal(r: TracedState, { kind, data }: Pick<Entry, "kind" | "data">): void {
  if (kind !== "membership") {
    emit(r, "Replicate", {});
    return;
  }
  const change = present(decodeMembershipChange(data), "the change of a membership entry");
  const changes = change.changes.map(({ kind, id }) => ({ nid: id, action: ACTIONS[kind] }));
  emit(r, "ChangeConf", { prop: { cc: changes.length === 0 ? {} : { changes } } });
}

const ACTIONS = {
  "add-voter": "AddNewServer",
  "add-learner": "AddLearner",
  remove: "RemoveServer",
} as const satisfies Record<string, NonNullable<TraceConfChange["changes"]>[number]["action"]>;

/** Traces a membership that is about to take effect. */
export function traceMembership(r: TracedState, { voters }: Membership): void {
  emit(r, "ApplyConfChange", { prop: { cc: { newconf: voters } } });
}

/**
 * Traces a message when it is queued or before it is handled. Pre-votes, reads and proposals are
 * not traced.
 */
export function traceMessage(
  r: TracedState,
  direction: "Send" | "Receive",
  message: Message,
): void {
  const msg = toTraceMessage(message);
  if (msg === null) return;
  const self = r.peers.get(r.id);
  const isAppend = message.kind === "append" && direction === "Send" && self !== undefined;
  const prop = isAppend ? { prop: { match: self.match, next: self.next } } : {};
  emit(r, eventName(direction, msg.type), { msg, ...prop });
}

function eventName(direction: "Send" | "Receive", type: TraceMessage["type"]): TraceEventName {
  switch (type) {
    case "MsgApp":
    case "MsgHeartbeat":
      return `${direction}AppendEntriesRequest`;
    case "MsgAppResp":
    case "MsgHeartbeatResp":
      return `${direction}AppendEntriesResponse`;
    case "MsgVote":
      return `${direction}RequestVoteRequest`;
    case "MsgVoteResp":
      return `${direction}RequestVoteResponse`;
    case "MsgSnap":
      return `${direction}Snapshot`;
  }
}

function toTraceMessage(message: Message): TraceMessage | null {
  const base = {
    term: message.term,
    from: message.from,
    to: message.to,
    entries: 0,
    logTerm: 0,
    index: 0,
    commit: 0,
    vote: TRACE_NONE,
    reject: false,
    rejectHint: 0,
  };
  switch (message.kind) {
    case "append": {
      const { entries, prevTerm, prevIndex, commit } = message;
      const position = { entries: entries.length, logTerm: prevTerm, index: prevIndex, commit };
      return { ...base, type: "MsgApp", ...position };
    }
    case "append-reply": {
      const { hintTerm, index, rejected, hintIndex } = message;
      const replyFields = { logTerm: hintTerm, index, reject: rejected, rejectHint: hintIndex };
      return { ...base, type: "MsgAppResp", ...replyFields };
    }
    case "heartbeat":
      return { ...base, type: "MsgHeartbeat", commit: message.commit };
    case "heartbeat-reply":
      return { ...base, type: "MsgHeartbeatResp" };
    case "vote":
      return { ...base, type: "MsgVote", logTerm: message.lastTerm, index: message.lastIndex };
    case "vote-reply":
      return { ...base, type: "MsgVoteResp", reject: !message.granted };
    case "snapshot":
      return { ...base, type: "MsgSnap", entries: message.snapshot.index };
    default:
      return null;
  }
}

function emit(
  r: TracedState,
  name: TraceEventName,
  extraFields: Pick<TraceEvent, "msg" | "prop"> | Record<string, never>,
): void {
  r.config.trace?.({
    name,
    nid: r.id,
    state: { term: r.term, vote: r.vote ?? TRACE_NONE, commit: r.log.committed },
    role: ROLES[r.role],
    log: r.log.lastIndex,
    conf: [r.membership.voters, r.membership.outgoing],
    ...extraFields,
  });
}

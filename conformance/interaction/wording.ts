/**
 * Formats the events of Shoal's Raft core as etcd log lines. Events without an etcd equivalent
 * produce no output.
 */
import type { EventState, PeerProgress, RaftEvent } from "../../src/raft/events.ts";
import type { MembershipChange, Snapshot } from "../../src/raft/types.ts";
import { describeConfig, describeProgress, messageType } from "./describe.ts";

export type LogLevel = "DEBUG" | "INFO" | "WARN" | "ERROR";
export interface LogLine {
  readonly level: LogLevel;
  readonly text: string;
}

const REQUESTS = { vote: "MsgVote", prevote: "MsgPreVote" } as const;
const ROLES = {
  follower: "follower",
  precandidate: "pre-candidate",
  candidate: "candidate",
  leader: "leader",
} as const;
const CHANGES = {
  "add-voter": "ConfChangeAddNode",
  "add-learner": "ConfChangeAddLearnerNode",
  remove: "ConfChangeRemoveNode",
} as const;
const TRANSITIONS = {
  auto: "ConfChangeTransitionAuto",
  "joint-implicit": "ConfChangeTransitionJointImplicit",
  "joint-explicit": "ConfChangeTransitionJointExplicit",
} as const;

export function word(event: RaftEvent, at: EventState): LogLine | null {
  const text = electionText(event, at) ?? replicationText(event, at) ?? restText(event, at);
  return text === null ? null : { level: levelOf(event), text };
}

function levelOf({ kind }: RaftEvent): LogLevel {
  switch (kind) {
    case "forgetting-refused":
      return "ERROR";
    case "campaign-refused":
    case "quorum-lost":
      return "WARN";
    case "append-refused":
    case "refusal-heard":
    case "progress-lowered":
    case "snapshot-recovered":
    case "snapshot-sent":
    case "snapshot-held-back":
    case "replication-paused":
    case "peer-unreachable":
      return "DEBUG";
    default:
      return "INFO";
  }
}

function electionText(event: RaftEvent, at: EventState): string | null {
  const { id, term, lastTerm, lastIndex } = at;
  switch (event.kind) {
    case "became":
      return `${id} became ${ROLES[event.role]} at term ${term}`;
    case "quorum-lost":
      return `${id} stepped down to follower since quorum is not active`;
    case "campaigns":
      return `${id} is starting a new election at term ${term}`;
    case "campaign-refused":
      return event.why === "not-electable"
        ? `${id} is unpromotable and can not campaign`
        : `${id} cannot campaign at term ${term} since there are still pending configuration changes to apply`;
    case "vote-requested":
      return `${id} [logterm: ${lastTerm}, index: ${lastIndex}] sent ${REQUESTS[event.request]} request to ${event.to} at term ${term}`;
    case "vote-counted": {
      const reply = `${REQUESTS[event.request]}Resp`;
      const { granted, from, grants, refusals } = event;
      return `${id} received ${reply}${granted ? "" : " rejection"} from ${from} at term ${term}\n${id} has received ${grants} ${reply} votes and ${refusals} vote rejections`;
    }
    case "vote-cast":
    case "vote-refused":
    case "vote-ignored":
      return voteText(event, at);
    case "leader-forgotten":
      return `${id} forgetting leader ${event.leader} at term ${term}`;
    case "forgetting-refused":
      return "ignoring MsgForgetLeader due to ReadOnlyLeaseBased";
    case "transfer-starts":
      return `${id} [term ${term}] starts to transfer leadership to ${event.to}`;
    case "transfer-sent":
      return event.atOnce
        ? `${id} sends MsgTimeoutNow to ${event.to} immediately as ${event.to} already has up-to-date log`
        : `${id} sent MsgTimeoutNow to ${event.to} after received MsgAppResp`;
    case "transfer-received":
      return `${id} [term ${term}] received MsgTimeoutNow from ${event.from} and starts an election to get leadership.`;
    default:
      return null;
  }
}

function voteText(
  event: Extract<RaftEvent, { kind: "vote-cast" | "vote-refused" | "vote-ignored" }>,
  { id, term, vote, lastTerm, lastIndex }: EventState,
): string {
  const { message } = event;
  const own = `${id} [logterm: ${lastTerm}, index: ${lastIndex}, vote: ${vote ?? 0}]`;
  const theirs = `${message.from} [logterm: ${message.lastTerm}, index: ${message.lastIndex}] at term ${term}`;
  const request = REQUESTS[message.kind];
  if (event.kind !== "vote-ignored") {
    return event.kind === "vote-cast"
      ? `${own} cast ${request} for ${theirs}`
      : `${own} rejected ${request} from ${theirs}`;
  }
  return `${own} ignored ${request} from ${theirs}: lease is not expired (remaining ticks: ${event.ticksLeft})`;
}

function replicationText(event: RaftEvent, at: EventState): string | null {
  const { id } = at;
  switch (event.kind) {
    case "append-refused": {
      const { message, ownTerm } = event;
      return `${id} [logterm: ${ownTerm}, index: ${message.prevIndex}] rejected MsgApp [logterm: ${message.prevTerm}, index: ${message.prevIndex}] from ${message.from}`;
    }
    case "append-conflict":
      return `found conflict at index ${event.index} [existing term: ${event.own}, conflicting term: ${event.theirs}]`;
    case "entries-replaced":
      return event.from <= event.undurableFrom
        ? `replace the unstable entries from index ${event.from}`
        : `truncate the unstable entries before index ${event.from}`;
    case "refusal-heard": {
      const { hintIndex, hintTerm, from, index } = event.reply;
      return `${id} received MsgAppResp(rejected, hint: (index ${hintIndex}, term ${hintTerm})) from ${from} for index ${index}`;
    }
    case "progress-lowered":
      return `${id} decreased progress of ${described(event.progress)}`;
    case "snapshot-recovered":
      return `${id} recovered from needing snapshot, resumed sending replication messages to ${event.progress.id} [${describeProgress(event.progress)}]`;
    case "peer-unreachable":
      return `${id} failed to send message to ${event.progress.id} because it is unreachable [${describeProgress(event.progress)}]`;
    case "snapshot-held-back":
      return `ignore sending snapshot to ${event.progress.id} since it is not recently active`;
    case "snapshot-sent":
      return `${id} [firstindex: ${event.firstIndex}, commit: ${at.commit}] sent snapshot${named(event.snapshot)} to ${event.progress.id} [${describeProgress(event.progress)}]`;
    case "replication-paused":
      return `${id} paused sending replication messages to ${event.progress.id} [${describeProgress(event.progress)}]`;
    case "save-of-earlier-term":
      return `${id} [term: ${at.term}] ignored entry appends from a MsgStorageAppendResp message with lower term [term: ${event.savedTerm}]`;
    case "save-outlived":
      return event.ownTerm === null
        ? `entry at index ${event.index} missing from unstable log; ignoring`
        : `entry at (index,term)=(${event.index},${event.savedTerm}) mismatched with entry at (${event.index},${event.ownTerm}) in unstable log; ignoring`;
    default:
      return null;
  }
}

function restText(event: RaftEvent, at: EventState): string | null {
  const { id, term, commit, applied, lastIndex, lastTerm } = at;
  switch (event.kind) {
    case "started":
      return `newRaft ${id} [peers: [${at.voters.join(",")}], term: ${term}, commit: ${commit}, applied: ${applied}, lastindex: ${lastIndex}, lastterm: ${lastTerm}]`;
    case "membership-in-effect":
      return `${id} switched to configuration ${describeConfig(event.membership)}`;
    case "joint-left-by-itself":
      return `initiating automatic transition out of joint configuration ${describeConfig(event.membership)}`;
    case "later-term":
      return `${id} [term: ${term}] received a ${messageType(event.message)} message with higher term from ${event.message.from} [term: ${event.message.term}]`;
    case "earlier-term":
      return `${id} [term: ${term}] ignored a ${messageType(event.message)} message with lower term from ${event.message.from} [term: ${event.message.term}]`;
    case "proposal-dropped":
      return event.leader === null
        ? `${id} no leader at term ${term}; dropping proposal`
        : `${id} not forwarding to leader ${event.leader} at term ${term}; dropping proposal`;
    case "change-refused":
      return refusedChangeText(event, at);
    case "snapshot-restores": {
      const { snapshot, applying, durable, inProgress } = event;
      return `log [committed=${commit}, applied=${applied}, applying=${applying}, unstable.offset=${durable + 1}, unstable.offsetInProgress=${inProgress + 1}, len(unstable.Entries)=${lastIndex - durable}] starts to restore snapshot ${named(snapshot)}`;
    }
    case "snapshot-restored":
      return `${id} [commit: ${commit}, lastindex: ${lastIndex}, lastterm: ${lastTerm}] restored snapshot ${named(event.snapshot)}\n${id} [commit: ${commit}] restored snapshot ${named(event.snapshot)}`;
    case "snapshot-known":
      return `${id} [commit: ${commit}, lastindex: ${lastIndex}, lastterm: ${lastTerm}] fast-forwarded commit to snapshot ${named(event.snapshot)}`;
    case "snapshot-ignored":
      return `${id} [commit: ${commit}] ignored snapshot ${named(event.snapshot)}`;
    default:
      return null;
  }
}

function refusedChangeText(
  event: Extract<RaftEvent, { kind: "change-refused" }>,
  { id, applied }: EventState,
): string {
  const why = {
    pending: `possible unapplied conf change at index ${event.pendingIndex} (applied to ${applied})`,
    joint: "must transition out of joint config first",
    "not-joint": "not in joint state; refusing empty conf change",
    invalid: "the change is not possible",
  }[event.why];
  return `${id} ignoring conf change ${changeText(event.change)} at config ${describeConfig(event.membership)}: ${why}`;
}

function changeText(change: MembershipChange | null): string {
  if (change === null) return "";
  const changes = change.changes.map(
    ({ kind, id }) => ` changes:{type:${CHANGES[kind]} node_id:${id}}`,
  );
  return `transition:${TRANSITIONS[change.transition]}${changes.join("")}`;
}

function described(progress: PeerProgress): string {
  return `${progress.id} to [${describeProgress(progress)}]`;
}

function named({ index, term }: Snapshot): string {
  return `[index: ${index}, term: ${term}]`;
}

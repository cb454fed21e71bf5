/**
 * Events that explain a core's decisions in the log, such as why it voted, stepped down or is
 * waiting.
 */
import type {
  Membership,
  MembershipChange,
  Message,
  PeerId,
  RaftStatus,
  Role,
  Snapshot,
} from "./types.ts";

/** One decision. It is reported before it takes effect, unless its name implies otherwise. */
export type RaftEvent =
  /** Lifecycle events. "started" is emitted once, after the initial membership and role. */
  | { readonly kind: "started" }
  | { readonly kind: "became"; readonly role: Role }
  | { readonly kind: "membership-in-effect"; readonly membership: Membership }
  | { readonly kind: "quorum-lost" }
  /** Election events. */
  | { readonly kind: "campaigns" }
  | { readonly kind: "campaign-refused"; readonly why: "not-electable" | "change-unapplied" }
  | { readonly kind: "vote-requested"; readonly request: "vote" | "prevote"; readonly to: PeerId }
  | {
      readonly kind: "vote-counted";
      readonly request: "vote" | "prevote";
      readonly from: PeerId;
      readonly granted: boolean;
      readonly grants: number;
      readonly refusals: number;
    }
  | { readonly kind: "vote-cast" | "vote-refused"; readonly message: VoteRequest }
  | { readonly kind: "vote-ignored"; readonly message: VoteRequest; readonly ticksLeft: number }
  | { readonly kind: "later-term" | "earlier-term"; readonly message: Message }
  | { readonly kind: "leader-forgotten"; readonly leader: PeerId }
  | { readonly kind: "forgetting-refused" }
  | { readonly kind: "transfer-starts"; readonly to: PeerId }
  | { readonly kind: "transfer-sent"; readonly to: PeerId; readonly atOnce: boolean }
  | { readonly kind: "transfer-received"; readonly from: PeerId }
  /** Proposal events. */
  | { readonly kind: "proposal-dropped"; readonly leader: PeerId | null }
  | {
      readonly kind: "change-refused";
      readonly change: MembershipChange | null;
      readonly why: "pending" | "joint" | "not-joint" | "invalid";
      readonly pendingIndex: number;
      readonly membership: Membership;
    }
  | { readonly kind: "joint-left-by-itself"; readonly membership: Membership }
  /** Replication events. */
  | { readonly kind: "append-refused"; readonly message: AppendMessage; readonly ownTerm: number }
  | {
      readonly kind: "append-conflict";
      readonly index: number;
      readonly own: number;
      readonly theirs: number;
    }
  | { readonly kind: "entries-replaced"; readonly from: number; readonly undurableFrom: number }
  | { readonly kind: "refusal-heard"; readonly reply: AppendReply }
  | {
      readonly kind: "progress-lowered" | "snapshot-recovered" | "peer-unreachable";
      readonly progress: PeerProgress;
    }
  | { readonly kind: "snapshot-held-back"; readonly progress: PeerProgress }
  | {
      readonly kind: "snapshot-sent";
      readonly snapshot: Snapshot;
      readonly progress: PeerProgress;
      readonly firstIndex: number;
    }
  | { readonly kind: "replication-paused"; readonly progress: PeerProgress }
  /** Events for received snapshots. */
  | {
      readonly kind: "snapshot-restores";
      readonly snapshot: Snapshot;
      readonly applying: number;
      readonly durable: number;
      readonly inProgress: number;
    }
  | {
      readonly kind: "snapshot-restored" | "snapshot-known" | "snapshot-ignored";
      readonly snapshot: Snapshot;
    }
  /** Acknowledged saves that no longer prove that an entry is durable. */
  | { readonly kind: "save-of-earlier-term"; readonly savedTerm: number }
  | {
      readonly kind: "save-outlived";
      readonly index: number;
      readonly savedTerm: number;
      readonly ownTerm: number | null;
    };

type VoteRequest = Extract<Message, { kind: "vote" | "prevote" }>;
type AppendMessage = Extract<Message, { kind: "append" }>;
type AppendReply = Extract<Message, { kind: "append-reply" }>;
export type PeerProgress = RaftStatus["progress"][number];

/** The peer that reports an event, and its state at that moment. */
export interface EventState {
  readonly id: PeerId;
  readonly term: number;
  readonly vote: PeerId | null;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly voters: readonly PeerId[];
}

/** The place where a feature joins the leader's sessions with the nodes. */
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import type { Task } from "../../model/task.ts";
import type { Change, Store, View } from "../../store/types.ts";
import type { Channel } from "../../wire/channel.ts";
import type { FeatureToManager, FirstAssignments, ToAgent, ToManager } from "../../wire/session.ts";
import type { RowWriter } from "./row-writer.ts";

/** One connection of a node. A node that connects again gets a new object. */
export interface NodeSession {
  readonly nodeId: string;
  readonly channel: Pick<Channel<ToAgent, ToManager>, "send">;
}

export interface SessionContext {
  readonly store: Store;
  readonly writer: RowWriter;
  /** The open sessions, by node ID. */
  readonly sessions: ReadonlyMap<string, NodeSession>;
  /** The wall clock. */
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Has `flush` called soon, together with the next changes to the nodes' tasks. */
  requestFlush(): void;
  /** Returns the part of another feature. It must not be called before `start`. */
  getPart<T extends SessionPart>(type: abstract new (context: SessionContext) => T): T;
}

/** A part lives for one term of leadership. */
export interface SessionPart {
  start?(view: View): void;
  /** Cancels the part's timers. */
  stop?(): void;
  /** Called for each committed change. */
  observe?(change: Change, view: View): void;
  /** Called before a node receives its tasks. */
  sessionOpened?(session: NodeSession, view: View): void;
  /** Returns the fields that must reach a node in the same message as its first tasks. */
  firstAssignments?(session: NodeSession, view: View): FirstAssignments;
  /** Receives the messages of all features. Nothing but their `kind` has been validated. */
  receive?(session: NodeSession, message: FeatureToManager): void;
  /** Called before the changes to the nodes' tasks are sent. */
  flush?(view: View): void;
  /**
   * Returns a function that lists the nodes that must know a task's address before it starts. The
   * function is used only with this view.
   */
  holdStarts?(view: View): (task: Task) => readonly string[];
}

export type SessionPartClass = new (context: SessionContext) => SessionPart;

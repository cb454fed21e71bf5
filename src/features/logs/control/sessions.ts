/** Sends each node the settings of its log archive and the partner that holds its copy. */

import { isDeepEqual } from "../../../lib/deep-equal.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import type { Change, View } from "../../../store/types.ts";
import { defaultLogAssignment, type LogAssignment } from "../../../wire/logs.ts";
import type { FirstAssignments } from "../../../wire/session.ts";
import { hasLogCopies, planLogAssignments } from "./assignments.ts";

export class LogSessions implements SessionPart {
  readonly #sessions: ReadonlyMap<string, NodeSession>;
  readonly #requestFlush: () => void;
  readonly #sent = new WeakMap<NodeSession, LogAssignment>();
  #plan: ((nodeId: string) => LogAssignment) | null = null;
  #isStale = false;

  constructor({ sessions, requestFlush }: SessionContext) {
    this.#requestFlush = requestFlush;
    this.#sessions = sessions;
  }

  observe({ table }: Change, view: View): void {
    if (table !== "clusters" && (table !== "nodes" || !hasLogCopies(view))) return;
    this.#plan = null;
    this.#isStale = true;
    this.#requestFlush();
  }

  firstAssignments(session: NodeSession, view: View): FirstAssignments {
    const logs = this.#findChange(session, view);
    return logs === null ? {} : { logs };
  }

  flush(view: View): void {
    if (!this.#isStale) return;
    this.#isStale = false;
    for (const session of this.#sessions.values()) {
      const assignment = this.#findChange(session, view);
      if (assignment !== null) session.channel.send({ kind: "logs", assignment });
    }
  }

  #findChange(session: NodeSession, view: View): LogAssignment | null {
    this.#plan ??= planLogAssignments(view);
    const assignment = this.#plan(session.nodeId);
    if (isDeepEqual(assignment, this.#sent.get(session) ?? defaultLogAssignment)) return null;
    this.#sent.set(session, assignment);
    return assignment;
  }
}

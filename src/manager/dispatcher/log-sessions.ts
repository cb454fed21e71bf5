/** Sends each node the settings of its log archive and the partner that holds its copy. */
import { hasLogCopies, planLogAssignments } from "../../features/logs/control/assignments.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import type { Change, View } from "../../store/types.ts";
import { defaultLogAssignment, type LogAssignment } from "../../wire/logs.ts";
import type { Session } from "./session.ts";

export class LogSessions {
  readonly #sessions: ReadonlyMap<string, Session>;
  readonly #sent = new WeakMap<Session, LogAssignment>();
  #plan: ((nodeId: string) => LogAssignment) | null = null;
  #isStale = false;

  constructor(sessions: ReadonlyMap<string, Session>) {
    this.#sessions = sessions;
  }

  /** Returns true if `flush` must be called. */
  observe({ table }: Change, view: View): boolean {
    if (table !== "clusters" && (table !== "nodes" || !hasLogCopies(view))) return false;
    this.#plan = null;
    this.#isStale = true;
    return true;
  }

  /** Returns the field for the session's first assignments. */
  sessionOpened(session: Session, view: View): { readonly logs?: LogAssignment } {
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

  #findChange(session: Session, view: View): LogAssignment | null {
    this.#plan ??= planLogAssignments(view);
    const assignment = this.#plan(session.nodeId);
    if (isDeepEqual(assignment, this.#sent.get(session) ?? defaultLogAssignment)) return null;
    this.#sent.set(session, assignment);
    return assignment;
  }
}

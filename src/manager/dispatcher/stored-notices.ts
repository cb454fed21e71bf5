/** Notifies nodes that their task statuses are stored. Each node gets one message per batch. */
import type { Session } from "./session.ts";

export class StoredNotices {
  readonly #isOpen: (session: Session) => boolean;
  readonly #taskIds = new Map<Session, string[]>();

  constructor(isOpen: (session: Session) => boolean) {
    this.#isOpen = isOpen;
  }

  add(session: Session, taskId: string): void {
    const pendingTaskIds = this.#taskIds.get(session);
    if (pendingTaskIds !== undefined) {
      pendingTaskIds.push(taskId);
      return;
    }
    this.#taskIds.set(session, [taskId]);
    if (this.#taskIds.size > 1) return;
    queueMicrotask(() => {
      for (const [target, taskIds] of this.#taskIds) {
        if (this.#isOpen(target)) target.channel.send({ kind: "status-stored", taskIds });
      }
      this.#taskIds.clear();
    });
  }
}

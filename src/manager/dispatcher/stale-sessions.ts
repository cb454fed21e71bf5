/** Queues the sessions that must be sent a change, so that one flush stays short in any swarm. */
import { comparedTasksPerFlushMax, membershipsPerFlushMax, tasksPerSession } from "./limits.ts";
import type { Session } from "./session.ts";

export class StaleSessions {
  /** The sessions whose own tasks may have changed, in the order of their first change. */
  readonly tasks: Set<Session> = new Set();
  /** The sessions whose membership message may have changed. */
  readonly memberships: Set<Session> = new Set();

  get isEmpty(): boolean {
    return this.tasks.size + this.memberships.size === 0;
  }

  /** Removes the next batch from `tasks`, and marks the own assignments of its sessions as stale. */
  takeTasks(): readonly Session[] {
    const cost = ({ sent }: Session) => tasksPerSession + sent.tasks.size;
    const batch = take(this.tasks, comparedTasksPerFlushMax, cost);
    for (const session of batch) session.stale.own = true;
    return batch;
  }

  takeMemberships(): readonly Session[] {
    return take(this.memberships, membershipsPerFlushMax, () => 1);
  }

  remove(session: Session): void {
    this.tasks.delete(session);
    this.memberships.delete(session);
  }
}

function take(queue: Set<Session>, budget: number, cost: (session: Session) => number): Session[] {
  const batch: Session[] = [];
  let spent = 0;
  for (const session of queue) {
    if (spent >= budget) break;
    spent += cost(session);
    queue.delete(session);
    batch.push(session);
  }
  return batch;
}

/**
 * Issues reads when a stale result is most likely: at a newly elected leader, and at a deposed
 * leader after its successor has acknowledged a write. Random clients rarely hit these moments.
 */

import type { Clients } from "./clients.ts";
import type { EventQueue } from "./event-queue.ts";
import { TICK_MS } from "./fault-mix.ts";
import type { Host } from "./host.ts";

export interface ProbeOptions {
  readonly eventQueue: EventQueue;
  readonly hosts: readonly Host[];
  readonly clients: Clients;
}

/** Checks for new and deposed leaders on every tick, until the clients stop. */
export function probeLeaders({ eventQueue, hosts, clients }: ProbeOptions): void {
  let newestTerm = 0;
  const poll = (): void => {
    if (clients.stopped) return;
    const leaders = hosts.filter(isLeader).sort((a, b) => getTerm(b) - getTerm(a));
    const [newest, ...older] = leaders;
    if (newest !== undefined && getTerm(newest) > newestTerm) {
      newestTerm = getTerm(newest);
      clients.probe(newest);
    }
    if (newest !== undefined) for (const host of older) clients.probeDeposedLeader(newest, host);
    eventQueue.after(TICK_MS, poll);
  };
  poll();
}

function isLeader({ running, process }: Host): boolean {
  return running?.observer.role === "leader" && process?.stopped !== true;
}

function getTerm({ running }: Host): number {
  return running?.observer.term ?? 0;
}

/** What the notifier of one manager acts through. The simulator replaces all of it. */
import type { Clock } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { RaftNode } from "../../../manager/raft-node.ts";
import type { Node } from "../../../model/node.ts";
import type { Store } from "../../../store/types.ts";
import type { Alert, AlertMessage, Receiver } from "../model/alert.ts";
import type { OutageJson } from "../model/status.ts";

export interface Delivery {
  readonly receiver: Pick<Receiver, "spec" | "signingKey">;
  readonly url: URL;
  readonly message: AlertMessage;
}

/** Resolves once the receiver has accepted the message, and rejects within the time limits. */
export type Send = (delivery: Delivery) => Promise<void>;

/** The alert of an outage, which no row can hold until the outage is over. */
export interface OutageRecord {
  readonly swarmId: string;
  readonly alert: Omit<Alert, "meta">;
}

export interface NotifierContext {
  readonly store: Store;
  readonly raft: Pick<RaftNode, "status" | "diskStatus" | "isLeader" | "propose" | "admits">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly send: Send;
  runSteps<T>(steps: Steps<T>): Promise<T>;
  /** Returns null if the other manager does not answer within a few seconds. */
  askManager(node: Node): Promise<OutageJson | null>;
  /** Keeps the record across restarts of the daemon. */
  readonly outageFile: {
    read(): Promise<OutageRecord | null>;
    write(record: OutageRecord | null): Promise<void>;
  };
}

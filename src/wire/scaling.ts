/** What the nodes and the leader tell each other about the load of services with `shoal.scale`. */
import type { QueueAddress } from "../features/scaling/model/labels.ts";

/** The traffic that nodes count on the way to a service. */
export type TrafficKind = "connections" | "requests";

export interface TrafficCount {
  /** The connections that are open now, or the average number of requests in flight. */
  readonly open: number;
  /** The number that has begun since the node's last report. */
  readonly opened: number;
}

/** Traffic that is zero is omitted. */
export interface ServiceSample extends Partial<Record<TrafficKind, TrafficCount>> {
  readonly serviceId: string;
  /** The cores that each running task has used on average since the last report, by task ID. */
  readonly cpu?: Readonly<Record<string, number>>;
}

export interface ScaleReport {
  /** It grows by one with each report, so that the leader notices a lost one. */
  readonly sequence: number;
  /** The traffic that the node has counted. Any other traffic is unknown, and not zero. */
  readonly counted: readonly TrafficKind[];
  readonly services: readonly ServiceSample[];
}

export type QueueReading = { readonly length: number } | { readonly problem: string };

/** Earlier releases ignore these messages. */
export type ScalingToManager =
  /** A node sends it at a fixed interval, but only while it has something to measure. */
  | ({ readonly kind: "scale-report" } & ScaleReport)
  | { readonly kind: "queue-reading"; readonly taskId: string; readonly reading: QueueReading };

/** Asks a node to read a queue from the network namespace of one of its tasks. */
export interface ScalingToAgent {
  readonly kind: "read-queue";
  readonly taskId: string;
  readonly address: QueueAddress;
}

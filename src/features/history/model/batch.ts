/** What a node measures between two readings, and the messages in which managers fetch it. */
import type { EventJson } from "./json.ts";
import { sampleSeconds } from "./limits.ts";
import {
  type Amounts,
  addToStep,
  createPoint,
  floorTo,
  type Period,
  type Point,
  packPoints,
} from "./point.ts";

export const subjectKinds = ["service", "route", "path", "volume", "node"] as const;
/** The name under which the smallest series are summed. */
export const other = "other";

export interface Subject {
  readonly kind: (typeof subjectKinds)[number];
  /** A route and a path have the ID and the name of their service. The sum of several has no ID. */
  readonly id: string;
  readonly name: string;
  readonly stack: string;
  /** The route or the path. */
  readonly detail: string;
}

export function subjectKey({ kind, id, stack, detail }: Subject): string {
  return `${kind}\n${id}\n${stack}\n${detail}`;
}

export interface HistoryEvent extends EventJson {
  /** Every manager records an event under the same key, and the first is kept. */
  readonly key: string;
  readonly serviceId: string;
}

export interface Batch {
  /** It grows with each batch of a source. */
  readonly sequence: number;
  readonly series: readonly { readonly subject: Subject; readonly points: readonly number[] }[];
  readonly events: readonly HistoryEvent[];
}

/** The last batch of a node that a manager has stored. */
export interface Cursor {
  /** The random ID of the node's spool. */
  readonly source: string;
  readonly sequence: number;
}

export type HistoryRequest =
  /** With `measureAt`, the node first ends its current period at that time. */
  | { readonly kind: "batches"; readonly cursor: Cursor | null; readonly measureAt: number | null }
  | { readonly kind: "inventory" }
  | { readonly kind: "block"; readonly name: string };

export interface HistoryReplies {
  readonly batches: {
    readonly source: string;
    readonly now: number;
    readonly batches: readonly Batch[];
    readonly hasMore: boolean;
  };
  readonly inventory: {
    /** By node ID. */
    readonly cursors: Readonly<Record<string, Cursor>>;
    readonly blocks: readonly { readonly name: string; readonly batchCount: number }[];
  };
  readonly block: { readonly base64: string };
}

/** Sums points by subject and minute. */
export class Measurements {
  readonly #series = new Map<string, { subject: Subject; minutes: Map<number, Point> }>();

  add(subject: Subject, point: Point): void {
    const key = subjectKey(subject);
    const series = this.#series.get(key) ?? { subject, minutes: new Map() };
    this.#series.set(key, series);
    addToStep(series.minutes, sampleSeconds, point);
  }

  /** Adds to each minute of a period what `amounts` returns for its number of seconds. */
  spread(subject: Subject, period: Period, amounts: (seconds: number) => Amounts): void {
    for (let { from } = period; from < period.to;) {
      const to = Math.min(period.to, floorTo(from, sampleSeconds) + sampleSeconds);
      this.add(subject, createPoint({ from, to }, { seconds: to - from, ...amounts(to - from) }));
      from = to;
    }
  }

  *pack(): Iterable<Batch["series"][number]> {
    for (const { subject, minutes } of this.#series.values()) {
      yield { subject, points: packPoints(minutes.values()) };
    }
  }
}

/** Keeps the deployments and alerts before other events, and newer ones before older. */
export function limitEvents<T extends EventJson>(events: readonly T[], max: number): T[] {
  const rank = ({ Kind }: T) => Number(Kind === "deployment" || Kind === "alert");
  return events
    .toSorted((a, b) => rank(b) - rank(a) || b.Time - a.Time)
    .slice(0, max)
    .sort((a, b) => a.Time - b.Time);
}

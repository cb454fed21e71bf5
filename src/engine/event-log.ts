/** The node's event log, which keeps recent events and streams new ones to subscribers. */
import type { Clock, InstantMs } from "../lib/clock.ts";
import type { Container } from "../model/container.ts";
import type { EngineEvent } from "../model/event.ts";

/**
 * @limit Containers: Past events that a node keeps. Older events are dropped.
 *
 * The number of recent events to keep, the same as in Docker.
 */
const eventsMax = 256;
/**
 * The maximum number of queued events for one subscriber. A subscriber that falls further behind is
 * disconnected.
 */
const queuedMax = 4_096;
const nsPerMs = 1_000_000n;

export interface EventQuery {
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
export interface EventLog {
  publish(event: Omit<EngineEvent, "timeNs">): void;
  /**
   * Yields the stored events since `sinceNs`, then new events until `untilNs` is reached or
   * `signal` aborts. Without either bound, it yields only new events.
   */
  read(query: EventQuery): AsyncIterable<EngineEvent>;
  /** Returns the number of events published so far and the number of current subscribers. */
  counts(): { readonly published: number; readonly listeners: number };
}

/** Creates an empty event log. */
export function createEventLog(clock: Clock): EventLog {
  const history: EngineEvent[] = [];
  const listeners = new Set<(event: EngineEvent) => void>();
  let lastNs = 0n;
  let published = 0;
  return {
    counts: () => ({ published, listeners: listeners.size }),
    publish(event) {
      const nowNs = BigInt(clock.now()) * nsPerMs;
      // Make timestamps strictly increasing, so that events within one millisecond keep their
      // order.
      lastNs = nowNs > lastNs ? nowNs : lastNs + 1n;
      const timestamped: EngineEvent = { ...event, timeNs: lastNs };
      published += 1;
      history.push(timestamped);
      if (history.length > eventsMax) history.shift();
      for (const listener of [...listeners]) listener(timestamped);
    },
    async *read({ sinceNs, untilNs, signal }) {
      const isLive = sinceNs === null && untilNs === null;
      const queue = isLive ? [] : history.filter((event) => event.timeNs >= (sinceNs ?? 0n));
      let wake: () => void = () => {};
      let isDone = signal.aborted;
      const stopReading = () => {
        isDone = true;
        wake();
      };
      const enqueue = (event: EngineEvent) => {
        if (queue.length >= queuedMax) return stopReading();
        queue.push(event);
        wake();
      };
      listeners.add(enqueue);
      signal.addEventListener("abort", stopReading);
      const cancel =
        untilNs === null
          ? () => {}
          : clock.wakeAt(Number((untilNs + nsPerMs - 1n) / nsPerMs) as InstantMs, stopReading);
      try {
        for (;;) {
          const event = queue.shift();
          if (event !== undefined) {
            if (untilNs === null || event.timeNs <= untilNs) yield event;
            continue;
          }
          if (isDone) return;
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        }
      } finally {
        cancel();
        listeners.delete(enqueue);
        signal.removeEventListener("abort", stopReading);
      }
    },
  };
}

/**
 * Builds a container event in Docker's format, with the container's labels, image and name as
 * attributes.
 */
export function containerEvent(
  { id, imageRef, labels, name }: Container,
  action: string,
  extraAttributes: Readonly<Record<string, string>> = {},
): Omit<EngineEvent, "timeNs"> {
  const attributes = { ...labels, image: imageRef, name, ...extraAttributes };
  return { type: "container", action, actorId: id, attributes, scope: "local" };
}

/** The events of this node: the last ones, and live ones for subscribers. */
import type { Clock, InstantMs } from "../lib/clock.ts";
import type { Container } from "../model/container.ts";
import type { EngineEvent } from "../model/event.ts";

/** Events that are remembered, as docker. */
const eventsMax = 256;
/** Events that may wait for one listener; a listener that falls behind is ended. */
const waitingMax = 4_096;
const nsPerMs = 1_000_000n;

export interface EventQuery {
  readonly sinceNs: bigint | null;
  readonly untilNs: bigint | null;
  readonly signal: AbortSignal;
}
export interface EventLog {
  publish(event: Omit<EngineEvent, "timeNs">): void;
  /** Remembered events from `sinceNs`, then live ones until `untilNs` or `signal`. */
  read(query: EventQuery): AsyncIterable<EngineEvent>;
  /** Events since the start, and who listens. */
  counts(): { readonly published: number; readonly listeners: number };
}

/** An empty log. */
export function createEventLog(clock: Clock): EventLog {
  const held: EngineEvent[] = [];
  const listeners = new Set<(event: EngineEvent) => void>();
  let lastNs = 0n;
  let published = 0;
  return {
    counts: () => ({ published, listeners: listeners.size }),
    publish(event) {
      const nowNs = BigInt(clock.now()) * nsPerMs;
      // Two events of one millisecond keep their order.
      lastNs = nowNs > lastNs ? nowNs : lastNs + 1n;
      const full: EngineEvent = { ...event, timeNs: lastNs };
      published += 1;
      held.push(full);
      if (held.length > eventsMax) held.shift();
      for (const listener of [...listeners]) listener(full);
    },
    async *read({ sinceNs, untilNs, signal }) {
      const waiting = sinceNs === null ? [] : held.filter((event) => event.timeNs >= sinceNs);
      let wake: () => void = () => {};
      let over = signal.aborted;
      const end = () => {
        over = true;
        wake();
      };
      const take = (event: EngineEvent) => {
        if (waiting.length >= waitingMax) return end();
        waiting.push(event);
        wake();
      };
      listeners.add(take);
      signal.addEventListener("abort", end);
      const cancel =
        untilNs === null
          ? () => {}
          : clock.wakeAt(Number((untilNs + nsPerMs - 1n) / nsPerMs) as InstantMs, end);
      try {
        for (;;) {
          const event = waiting.shift();
          if (event !== undefined) {
            if (untilNs === null || event.timeNs <= untilNs) yield event;
            continue;
          }
          if (over) return;
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        }
      } finally {
        cancel();
        listeners.delete(take);
        signal.removeEventListener("abort", end);
      }
    },
  };
}

/** An event on a container as docker words it: with its labels, its image and its name. */
export function containerEvent(
  { id, imageRef, labels, name }: Container,
  action: string,
  more: Readonly<Record<string, string>> = {},
): Omit<EngineEvent, "timeNs"> {
  const attributes = { ...labels, image: imageRef, name, ...more };
  return { type: "container", action, actorId: id, attributes, scope: "local" };
}

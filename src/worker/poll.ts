/** Polls for a condition that has no event. */
import { after, type Clock } from "../lib/clock.ts";

const pollIntervalMs = 20;

/** Resolves to true as soon as the condition holds, or to false when the timeout expires. */
export function pollUntil(
  clock: Clock,
  condition: () => boolean,
  timeoutMs: number,
): Promise<boolean> {
  const deadline = after(clock.now(), timeoutMs);
  return new Promise((resolve) => {
    const check = (): void => {
      if (condition()) resolve(true);
      else if (clock.now() >= deadline) resolve(false);
      else clock.wakeAt(after(clock.now(), pollIntervalMs), check);
    };
    check();
  });
}

/** Bounds the time that a caller waits for a plugin. */
import { after, type Clock } from "../../lib/clock.ts";

/** Returns the result of `work`, or undefined if it takes longer than `ms`. The work is not canceled. */
export async function waitAtMost<T>(
  clock: Clock,
  ms: number,
  work: Promise<T>,
): Promise<T | undefined> {
  let cancel = () => {};
  const timeout = new Promise<undefined>((resolve) => {
    cancel = clock.wakeAt(after(clock.now(), ms), () => resolve(undefined));
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    cancel();
  }
}

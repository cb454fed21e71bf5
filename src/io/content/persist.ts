/** Blobs on a line that breaks: tried again after waits that are told, as long as each try brings something new. */
import { type Clock, sleep } from "../../lib/clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { abortable } from "./abortable.ts";

/** Attempts in a row that bring nothing new. */
const attemptsMax = 5;
/** Wait after the first such attempt; after the next ones as many times that. */
const retryStepMs = 5_000;
/** Chance added to each wait, so that the nodes of one service do not ask all at once. */
const retryChanceMs = 1_000;

/** Runs `attempt` until it succeeds. Only "unavailable" is tried again; `bytes` says how far it has come, `tell` gets the seconds until the next try. */
export async function persist(
  options: { readonly clock: Clock; readonly random: Random; readonly signal: AbortSignal },
  tell: (seconds: number) => void,
  bytes: () => number,
  attempt: () => Promise<void>,
): Promise<void> {
  const { clock, random, signal } = options;
  for (let barren = 0; ; ) {
    const before = bytes();
    try {
      return await attempt();
    } catch (error) {
      const mayPass = error instanceof ShoalError && error.code === "unavailable";
      if (signal.aborted || !mayPass) throw error;
      barren = bytes() > before ? 0 : barren + 1;
      if (barren >= attemptsMax) throw error;
    }
    for (let seconds = (barren * retryStepMs) / 1000; seconds > 0; seconds--) {
      tell(seconds);
      await abortable(sleep(clock, 1000), signal);
    }
    await abortable(sleep(clock, random.below(retryChanceMs)), signal);
  }
}

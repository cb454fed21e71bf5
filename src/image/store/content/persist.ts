/** Blobs on a line that breaks: tried again after waits that are told, as long as each try brings something new. */
import { type Clock, sleep } from "../../../lib/clock.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { abortable } from "./abortable.ts";

/** Attempts in a row that bring nothing new. */
const attemptsMax = 5;
/** Wait after the first such attempt; after the next ones as many times that. */
const retryStepMs = 5_000;
/** Chance added to each wait, so that the nodes of one service do not ask all at once. */
const retryChanceMs = 1_000;

/** Attempts in a row that found the source busy, of some 15 s each. */
const busyAttemptsMax = 180;

/** The source answers, and sends to others first. That is a queue and no failure: on a slow link it takes minutes. */
export class SourceBusy extends ShoalError {
  constructor(message: string) {
    super("unavailable", message);
  }
}

/** Runs `attempt` until it succeeds. Only "unavailable" is tried again; `bytes` says how far it has come, `tell` gets the seconds until the next try. */
export async function persist(
  options: { readonly clock: Clock; readonly random: Random; readonly signal: AbortSignal },
  tell: (seconds: number) => void,
  bytes: () => number,
  attempt: () => Promise<void>,
): Promise<void> {
  const { clock, random, signal } = options;
  for (let [barren, busy] = [0, 0]; ; ) {
    const before = bytes();
    try {
      return await attempt();
    } catch (error) {
      const mayPass = error instanceof ShoalError && error.code === "unavailable";
      if (signal.aborted || !mayPass) throw error;
      busy = error instanceof SourceBusy ? busy + 1 : 0;
      barren = busy > 0 || bytes() > before ? 0 : barren + 1;
      if (barren >= attemptsMax || busy >= busyAttemptsMax) throw error;
    }
    for (let seconds = (barren * retryStepMs) / 1000; seconds > 0; seconds--) {
      tell(seconds);
      await abortable(sleep(clock, 1000), signal);
    }
    await abortable(sleep(clock, random.below(retryChanceMs)), signal);
  }
}

/** Keeps the workers busy with the seeds of a schedule, and records and shrinks what they find. */
import { generalize } from "../../soak/operator.ts";
import { type Case, describeFinding, type Failure, formatCommand } from "./cases.ts";
import type { Journal } from "./journal.ts";
import type { Schedule } from "./schedule.ts";
import { shrinkFailure } from "./shrink.ts";
import type { Worker } from "./worker.ts";

/** The time for shrinking one finding. */
const shrinkMsMax = 5 * 60_000;
/** A seed that runs longer is named, because the search may be stopped before its deadline. */
const slowSeedMs = 60_000;

export interface Search {
  readonly schedule: Schedule;
  readonly journal: Journal;
  readonly seedsMax: number;
  /** No seed begins after this time. */
  readonly endsAt: number;
  /** Once it is aborted, the results of running seeds are discarded. */
  readonly signal: AbortSignal;
  now(): number;
  say(line: string): void;
}

/** Runs seeds on one worker until the search ends. */
export async function work(search: Search, worker: Pick<Worker, "start" | "run">): Promise<void> {
  const { schedule, journal, seedsMax, endsAt, signal, now, say } = search;
  while (!signal.aborted && now() < endsAt && schedule.takenCount < seedsMax) {
    const one = schedule.take();
    await worker.start();
    const beganAt = now();
    const notice = `A seed is still running after a minute. Replay it: ${formatCommand(one)}`;
    const timer = setTimeout(say, slowSeedMs, notice).unref();
    const failure = signal.aborted ? null : await worker.run(one);
    clearTimeout(timer);
    if (signal.aborted) return;
    const isNew = schedule.findings.every(({ finding }) => finding !== failure?.summary);
    // The file is written first, so that no kill leaves a finding without one.
    if (failure !== null) keepFinding(journal, failure, one);
    const durationMs = Math.round(now() - beganAt);
    const result = { ...one, durationMs, ...(failure && { finding: failure.summary }) };
    journal.add(result);
    schedule.finish(result);
    if (failure === null) continue;
    say(`FOUND in ${one.simulator}, seed ${one.seed}: ${findMessage(failure)}`);
    if (!isNew) continue;
    const shrinksUntil = now() + shrinkMsMax;
    const mayContinue = () => !signal.aborted && now() < shrinksUntil;
    const smallest = await shrinkFailure(failure, (other) => worker.run(other), mayContinue);
    keepFinding(journal, smallest, one);
    say(`\n${describeFinding(smallest, one)}\nThe details are in ${journal.findingPath(one)}.\n`);
  }
}

/** Returns the summary with the names and numbers that it leaves out, if the details have them. */
function findMessage({ summary, details }: Failure): string {
  const [first = ""] = details.split("\n");
  return generalize(first) === summary ? first : summary;
}

function keepFinding(journal: Journal, failure: Failure, original: Case): void {
  journal.writeFinding(original, `${describeFinding(failure, original)}\n\n${failure.details}\n`);
}

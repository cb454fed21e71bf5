/** Turns findings into conditions that change rarely, because each change is written to Raft. */
import type { NodeCondition } from "../../model/node.ts";
import { conditionEffects } from "../../model/node-conditions.ts";
import type { Finding } from "./assess.ts";

/** A condition ends, or gets a weaker effect, only after it has been absent for this long. */
const recoveryMs = 6_000;
/** How often the figures and the cause of a condition may change. */
const refreshMs = 60_000;

interface Tracked {
  readonly firstSeenAt: number;
  /** The last time at which a finding had at least the effect of `shown`. */
  confirmedAt: number;
  shown: NodeCondition | null;
  shownAt: number;
}

export class ConditionTracker {
  readonly #tracked = new Map<string, Tracked>();
  #conditions: readonly NodeCondition[] = [];

  /** The same array is returned until a condition changes. */
  get conditions(): readonly NodeCondition[] {
    return this.#conditions;
  }

  /** Both times are monotonic. Onsets use `steadyNow`, because they outlast wrong measurements. */
  update(findings: readonly Finding[], now: number, steadyNow: number = now): void {
    const found = new Map(findings.map((finding) => [subjectOf(finding), finding]));
    for (const [subject, { shown, confirmedAt }] of this.#tracked) {
      const hasEnded = shown === null || now - confirmedAt >= recoveryMs;
      if (!found.has(subject) && hasEnded) this.#tracked.delete(subject);
    }
    for (const [subject, finding] of found) this.#note(subject, finding, now, steadyNow);
    const next = [...this.#tracked.values()].flatMap(({ shown }) => shown ?? []);
    const isSame = JSON.stringify(next) === JSON.stringify(this.#conditions);
    if (!isSame) this.#conditions = next;
  }

  #note(subject: string, { onsetMs, ...condition }: Finding, now: number, steadyNow: number): void {
    const fresh = { firstSeenAt: steadyNow, confirmedAt: now, shown: null, shownAt: now };
    const entry: Tracked = this.#tracked.get(subject) ?? fresh;
    this.#tracked.set(subject, entry);
    const { shown } = entry;
    if (shown === null && steadyNow - entry.firstSeenAt < onsetMs) return;
    const change = shown === null ? 1 : strength(condition) - strength(shown);
    if (change < 0 && now - entry.confirmedAt < recoveryMs) return;
    entry.confirmedAt = now;
    const hasFirstCause = shown?.cause === undefined && condition.cause !== undefined;
    const hasNews = hasFirstCause || shown?.filledBy !== condition.filledBy;
    if (change === 0 && !hasNews && now - entry.shownAt < refreshMs) return;
    entry.shown = condition;
    entry.shownAt = now;
  }
}

/** A disk is either low or full. */
function subjectOf({ kind }: Finding): string {
  return kind === "disk-low" ? "disk-full" : kind;
}

function strength({ effect }: NodeCondition): number {
  return conditionEffects.indexOf(effect);
}

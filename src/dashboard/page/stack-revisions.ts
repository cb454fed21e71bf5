/** Decides what the page shows and offers for a revision. `revisions` is a stack's history, oldest first. */
import { phaseTexts } from "../../features/stacks/model/rollout-text.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";

/** The time of an event may differ this much from that of its revision. */
const eventToleranceSeconds = 60;

export function getStart({ CreatedAt }: RevisionJson): number {
  return Date.parse(CreatedAt) / 1000;
}

/** `at` is the time of an event. A stack that was removed and deployed again repeats its numbers. */
export function findRevision(
  revisions: readonly RevisionJson[],
  number: number,
  at: number | null,
): RevisionJson | undefined {
  return revisions.find(
    (revision) =>
      revision.Revision === number &&
      (at === null || at > getStart(revision) - eventToleranceSeconds),
  );
}

/** Returns the last good revision before this one, or null if there is none, or if this one was undone or has restored it. */
export function findRollbackTarget(
  revisions: readonly RevisionJson[],
  number: number,
): number | null {
  const isUndone = revisions.some(
    ({ Revision, Outcome, UndoneBy }) =>
      Revision === number && (Outcome === "rolled back" || UndoneBy !== undefined),
  );
  const target = revisions.findLast(
    ({ Revision, Outcome, UndoneBy, IsSummary }) =>
      Revision < number && Outcome === "deployed" && !UndoneBy && !IsSummary,
  );
  const restored = revisions.find(({ Revision }) => Revision === number)?.RollbackTo;
  return isUndone || target === undefined || target.Revision === restored ? null : target.Revision;
}

export function canAbort(revisions: readonly RevisionJson[]): boolean {
  const { Advice, Outcome = "", RollbackTo, Rollout } = revisions.at(-1) ?? {};
  if (Advice !== undefined) return true;
  const isRollback = RollbackTo !== null || Rollout?.IsRestoration === true;
  return ["updating", "incomplete"].includes(Outcome) && !isRollback && revisions.length > 1;
}

export interface Phase {
  readonly text: string;
  readonly state: "done" | "skipped" | "running" | "waiting" | "failed" | "stopped";
  /** It is null until the phase has ended. */
  readonly seconds: number | null;
}

/** Lists the phases of an atomic deployment. The list is empty for any other. */
export function listPhases({ Rollout, Deployment }: RevisionJson): readonly Phase[] {
  if (Rollout === undefined || Rollout.IsRestoration || Deployment === undefined) return [];
  const { Phases, Result, Failure } = Deployment;
  const last = phaseTexts.findLastIndex(([phase]) => Phases.some(({ Name }) => Name === phase));
  const isOver = Result !== null || Failure !== null;
  return phaseTexts.map(([phase, text], position) => {
    const index = Phases.findIndex(({ Name }) => Name === phase);
    const start = Phases[index]?.StartedAt;
    if (start === undefined) {
      return { text, state: isOver || position < last ? "skipped" : "waiting", seconds: null };
    }
    const end = Phases[index + 1]?.StartedAt ?? Result?.EndedAt;
    if (end === undefined) return { text, state: "running", seconds: null };
    const isDone = position < last || Result?.Outcome === "deployed";
    const state = isDone ? "done" : Failure === null ? "stopped" : "failed";
    return { text, state, seconds: (Date.parse(end) - Date.parse(start)) / 1000 };
  });
}

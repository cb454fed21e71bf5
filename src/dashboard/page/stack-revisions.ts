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
  if (isUndone || target === undefined || target.HasNoImages) return null;
  return target.Revision === restored ? null : target.Revision;
}

export function canAbort(revisions: readonly RevisionJson[]): boolean {
  const { Advice, Outcome = "", RollbackTo, Rollout } = revisions.at(-1) ?? {};
  if (Advice !== undefined) return true;
  const isRollback = RollbackTo !== null || Rollout?.IsRestoration === true;
  return ["updating", "incomplete"].includes(Outcome) && !isRollback && revisions.length > 1;
}

export type OutcomeKind = "good" | "failed" | "active" | "other";

export function classifyOutcome(outcome: string): OutcomeKind {
  if (outcome === "deployed") return "good";
  if (outcome === "updating") return "active";
  const failures = ["failing", "failed", "paused", "rolled back", "partly rolled back"];
  return failures.includes(outcome) ? "failed" : "other";
}

/** Returns the message, unless it only names the commit. A rollback has the commit of its target. */
export function getOwnMessage({ Message, Commit, RollbackTo }: RevisionJson): string {
  return Commit === undefined || RollbackTo !== null ? Message : "";
}

/** Returns the seconds that a deployment took, or null if it has no recorded end. */
export function getDuration(revision: RevisionJson): number | null {
  const end = revision.Deployment?.Result?.EndedAt;
  return end === undefined ? null : Date.parse(end) / 1000 - getStart(revision);
}

export interface Phase {
  readonly text: string;
  readonly state: "done" | "running" | "paused" | "waiting" | "failed" | "stopped";
  /** The time that it took, or has taken so far. It is null for a phase that has not begun. */
  readonly seconds: number | null;
}

/** Lists the phases that a deployment has reached, and the update of its services if that is still to come. */
export function listPhases(
  { Deployment, HasNoSteps }: RevisionJson,
  nowMs: number,
): readonly Phase[] {
  if (Deployment === undefined) return [];
  const { Phases, Result, Failure, Hold } = Deployment;
  const last = phaseTexts.findLastIndex(([phase]) => Phases.some(({ Name }) => Name === phase));
  return phaseTexts.flatMap(([phase, text], position): Phase | [] => {
    if (phase === "steps" && HasNoSteps && position < last) return [];
    const index = Phases.findIndex(({ Name }) => Name === phase);
    const start = Phases[index]?.StartedAt;
    if (start === undefined) {
      const isAhead = phase === "update" && Result === null && Failure === null;
      return isAhead ? { text, state: "waiting", seconds: null } : [];
    }
    const end = Phases[index + 1]?.StartedAt ?? Result?.EndedAt;
    const seconds = ((end === undefined ? nowMs : Date.parse(end)) - Date.parse(start)) / 1000;
    if (end === undefined) return { text, state: Hold === null ? "running" : "paused", seconds };
    const isDone = position < last || Result?.Outcome === "deployed";
    return { text, state: isDone ? "done" : Failure === null ? "stopped" : "failed", seconds };
  });
}

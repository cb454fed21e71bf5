/** Decides what the page shows and offers for a revision. `revisions` is a stack's history, oldest first. */
import { phaseTexts } from "../../features/stacks/model/rollout-text.ts";
import type { RevisionJson, RolloutJson } from "../../features/stacks/model/stack-plan.ts";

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
    ({ Revision, Outcome }) => Revision === number && Outcome === "rolled back",
  );
  const target = revisions.findLast(
    ({ Revision, Outcome }) => Revision < number && Outcome === "deployed",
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
  readonly state: "done" | "skipped" | "running" | "waiting";
}

/** The list is empty after a failure, because a revision does not record in which phase it failed. */
export function listPhases({ Phase, IsRestoration, Snapshots }: RolloutJson): readonly Phase[] {
  const current =
    Phase === "succeeded" ? phaseTexts.length : phaseTexts.findIndex(([phase]) => phase === Phase);
  if (IsRestoration || (current < 0 && Phase !== "writing")) return [];
  return phaseTexts.map(([phase, text], index) => {
    if (index >= current) return { text, state: index === current ? "running" : "waiting" };
    return { text, state: phase === "backup" && Snapshots.length === 0 ? "skipped" : "done" };
  });
}

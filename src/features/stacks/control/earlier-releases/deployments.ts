/** Presents a revision of an earlier release as a deployment. The leader stores that once it may. */

import type { InstantMs } from "../../../../lib/clock.ts";
import type { View } from "../../../../store/types.ts";
import type { RevisionOutcome } from "../../model/deployment.ts";
import {
  type Deployment,
  type FinalOutcome,
  type PhaseName,
  toDeploymentId,
} from "../../model/deployment.ts";
import { getWrittenMeta, type StackRevision } from "../../model/revision.ts";
import { isActivePhase, type RolloutPhase } from "../../model/rollout.ts";
import { findStackService } from "../deployment-steps.ts";
import { listServiceRevisions } from "../service-revisions.ts";
import { listStackRevisions } from "../stack-revisions.ts";
import { judgeRevision } from "./outcomes.ts";

export function deriveDeployment(view: View, revision: StackRevision, now: InstantMs): Deployment {
  const { stack, number, rollout, state } = revision;
  const meta = getWrittenMeta(revision);
  const revisions = listStackRevisions(view, stack);
  const isLatest = revisions.at(-1)?.number === number;
  const { outcome, services } = judgeRevision(view, revisions, revision, now);
  const isRollback = revision.rollbackTo !== null || revision.isAbort === true;
  const isAtomic = rollout !== undefined && !isRollback;
  const isOpen =
    isLatest &&
    (isActivePhase(rollout?.phase) ||
      (!isAtomic && ["updating", "paused", "incomplete"].includes(outcome)));
  const names = isAtomic ? rollout.watched : services.map(({ name }) => name);
  const outcomes = new Map(services.map((one) => [one.name, one.outcome]));
  const subject = { kind: "stack", id: stack } as const;
  const { phase, phaseStartedAt, watched: _, failure = null, ...atomic } = rollout ?? {};
  const name = toPhaseName(phase, state === "written");
  return {
    id: toDeploymentId(subject, number),
    meta,
    subject,
    number,
    startIndex: meta.createdVersion ?? 0,
    isRollback,
    atomic: "defined" in atomic ? atomic : null,
    members: names.map((one) => ({
      name: one,
      revisionId: isLatest && state === "written" ? findWrittenRevision(view, revision, one) : null,
      outcome: isOpen ? null : toFinalOutcome(outcomes.get(one)),
    })),
    phases: [{ name, startedAt: (isOpen && phaseStartedAt) || meta.createdAt }],
    hold: isOpen && !isAtomic && outcome === "paused" ? "failure" : null,
    failure,
    result: isOpen
      ? null
      : {
          outcome:
            toFinalOutcome(toAtomicOutcome(phase, isAtomic && isLatest) ?? outcome) ?? "superseded",
          endedAt: meta.updatedAt,
          index: meta.version,
        },
  };
}

/** Returns the ID of the revision that the service had when the deployment last wrote its row. */
function findWrittenRevision(
  view: View,
  { stack, meta }: StackRevision,
  name: string,
): string | null {
  const history = listServiceRevisions(view, findStackService(view, stack, name)?.id ?? "");
  return history.findLast((one) => getWrittenMeta(one).version <= meta.version)?.id ?? null;
}

function toPhaseName(phase: RolloutPhase | undefined, isWritten: boolean): PhaseName {
  if (phase === "failed") return "failing";
  if (phase === undefined || phase === "succeeded" || phase === "superseded") {
    return isWritten ? "update" : "writing";
  }
  return phase;
}

/** A later update of one of its services does not reopen an atomic deployment. */
function toAtomicOutcome(phase: RolloutPhase | undefined, applies: boolean): FinalOutcome | null {
  return applies && phase === "succeeded" ? "deployed" : null;
}

function toFinalOutcome(outcome: RevisionOutcome | undefined): FinalOutcome | null {
  return outcome === undefined || outcome === "updating" || outcome === "failing" ? null : outcome;
}

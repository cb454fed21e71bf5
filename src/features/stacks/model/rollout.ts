/** The form in which the API reports an atomic deployment, and in which earlier releases store one. */
import type { InstantMs } from "../../../lib/clock.ts";
import {
  type AtomicPlan,
  type Deployment,
  type Failure,
  getPhase,
  type PhaseName,
} from "./deployment.ts";

export type RolloutPhase = PhaseName | "succeeded" | "failed" | "superseded";

export interface Rollout extends AtomicPlan {
  readonly phase: RolloutPhase;
  readonly phaseStartedAt: InstantMs;
  /** The names of the members. */
  readonly watched: readonly string[];
  readonly failure?: Failure;
}

const endedPhases: readonly RolloutPhase[] = ["succeeded", "failed", "superseded"];

/** Returns whether the leader still has work with a deployment in this phase. */
export function isActivePhase(phase: RolloutPhase | undefined): boolean {
  return phase !== undefined && !endedPhases.includes(phase);
}

export function toRollout(deployment: Omit<Deployment, "meta">): Rollout | undefined {
  const { atomic, members, failure, result } = deployment;
  if (atomic === null) return undefined;
  return {
    ...atomic,
    phase: toRolloutPhase(deployment, atomic),
    phaseStartedAt: result?.endedAt ?? getPhase(deployment).startedAt,
    watched: deployment.isRollback ? [] : members.map(({ name }) => name),
    ...(failure && !deployment.isRollback && { failure }),
  };
}

function toRolloutPhase(
  deployment: Omit<Deployment, "meta">,
  { restoreError }: AtomicPlan,
): RolloutPhase {
  const { result, failure, isRollback } = deployment;
  const { name } = getPhase(deployment);
  // In this form, a restoration ends with its writes.
  if (isRollback && name !== "restoring") return "succeeded";
  if (result === null) return name;
  if (failure !== null || restoreError !== undefined) return "failed";
  return result.outcome === "deployed" ? "succeeded" : "superseded";
}

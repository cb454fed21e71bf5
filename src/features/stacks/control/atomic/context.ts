/** What the phases of an atomic deployment share. */
import type { InstantMs } from "../../../../lib/clock.ts";
import type { Random } from "../../../../lib/random.ts";
import type { DecisionBuilder } from "../../../../manager/common/rows.ts";
import type { Service } from "../../../../model/service.ts";
import type { View } from "../../../../store/types.ts";
import type { AtomicPlan, Deployment, Failure } from "../../model/deployment.ts";
import type { StackRevision } from "../../model/revision.ts";

export interface AtomicContext {
  readonly revision: StackRevision;
  readonly deployment: Deployment;
  readonly atomic: AtomicPlan;
  /** The members that exist, and the other services that wait for the deployment. */
  readonly services: readonly Service[];
  readonly view: View;
  readonly now: InstantMs;
  readonly random: Random;
  readonly builder: DecisionBuilder;
}

export type PhaseResult = "done" | "waiting" | Failure;

/** The first failure wins over a wait, and a wait over the end of the phase. */
export function combine(results: readonly PhaseResult[]): PhaseResult {
  const failure = results.find((result) => typeof result !== "string");
  return failure ?? (results.includes("waiting") ? "waiting" : "done");
}

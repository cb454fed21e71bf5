/** Judges what a stack runs after an atomic deployment has ended. */
import type { RevisionJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { Operator } from "../operator.ts";
import { isJob, nameRelease, releaseOf, type SwarmState } from "../state.ts";

/** Returns a stack's revisions, or null if the manager does not answer. */
export function readHistory(
  operator: Operator,
  stack: string,
): Promise<readonly RevisionJson[] | null> {
  return operator.read<RevisionJson[]>(`/shoal/v1/stacks/${stack}/history`);
}

export const isInProgress = ({ Rollout }: RevisionJson): boolean =>
  Rollout !== undefined && !["succeeded", "failed", "superseded"].includes(Rollout.Phase);

/** Describes a stack whose atomic deployment, or its undoing, has not ended, or returns null. */
export async function findOpenRollout(
  operator: Operator,
  state: SwarmState,
): Promise<string | null> {
  const books = operator.books.filter(({ wasAtomic }) => wasAtomic);
  for (const { team } of [...books, ...operator.startedProjects]) {
    if (state.servicesOf(team.stack).length === 0) continue;
    const latest = (await readHistory(operator, team.stack))?.at(-1);
    if (latest && isInProgress(latest)) return `${team.stack}: ${JSON.stringify(latest.Rollout)}`;
  }
  return null;
}

/**
 * Describes what a stack still has of a failed release, or returns null. `good` is the swarm at rest
 * before the deployment, if the stack ran its latest revision then.
 */
export function findRemains(
  state: SwarmState,
  stack: string,
  release: number,
  good: SwarmState | null,
): string | null {
  const services = state.servicesOf(stack);
  const kept = services.find((service) =>
    [service.Spec.TaskTemplate, ...state.runningTasks(service).map(({ Spec }) => Spec)].some(
      (spec) => releaseOf(spec) === String(release),
    ),
  );
  if (kept !== undefined) return state.describe(kept);
  if (good === null) return null;
  const [wanted, actual] = [good.servicesOf(stack), services].map((list) =>
    list.map(nameRelease).join(" "),
  );
  if (wanted !== actual) return `it has ${actual} instead of ${wanted}`;
  const deviant = services.find((one) => !isJob(one) && state.findDeviation(one) !== null);
  return deviant === undefined ? null : state.describe(deviant);
}

/** Rehearses the deployments that remove services only at their end. */

import { say } from "../../../lib/advice.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Steps } from "../../../lib/steps.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { isReadyForRequests } from "../../../manager/common/ready-tasks.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { formatRoute, readRouting } from "../../../model/http-routes.ts";
import { getServedSpec, listClaimedHosts } from "../../../model/served-spec.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import type { Deployment } from "../model/deployment.ts";
import { type DeploymentStep, findStackService, type StepContext } from "./deployment-steps.ts";
import { type RehearsedStep, rehearseSteps, type ScratchStore } from "./rehearsal.ts";
import { listSuccessions } from "./succession.ts";

/** The other services can take the routes of the pruned ones, but not their ports or their quota. */
export function* rehearseAtomically(
  scratch: ScratchStore,
  steps: readonly DeploymentStep[],
  context: StepContext,
): Steps<readonly RehearsedStep[]> {
  const removals = steps.filter(({ kind }) => kind === "remove-service");
  const pruned = new Set(removals.map(({ name }) => name));
  const handsOver = pruned.size > 0 && managersHaveLevel(scratch.view(), featureLevels.safeEdits);
  const others = steps
    .filter(({ kind }) => kind !== "remove-service")
    .map((step) => (handsOver && step.kind === "service" ? { ...step, pruned } : step));
  try {
    const written = yield* rehearseSteps(scratch, others, context);
    return [...written, ...(yield* rehearseSteps(scratch, removals, context))];
  } catch (error) {
    const named = removals.find(({ name }) => String(error).includes(name));
    if (!(error instanceof ShoalError) || named === undefined) throw error;
    const remark = `an atomic deployment removes service ${named.name} only after it has created the others, so deploy with --prune --atomic=false`;
    throw failure(error.code, say`${error.advice}; ${remark}`);
  }
}

export interface RehearsedRollback {
  readonly scratch: ScratchStore;
  readonly rehearsed: readonly RehearsedStep[];
  /** The IDs of the services that serve until the rollback has succeeded. */
  readonly lateRemovals: readonly string[];
}

/**
 * Rehearses a rollback across a rename, in which a service keeps its route until the restored one is
 * ready, or a deployment that replaces such a rollback. Returns null for any other one, and if the two
 * services cannot exist together.
 */
export function* rehearseRouteReturn(
  view: View,
  stack: string,
  steps: readonly DeploymentStep[],
  createScratch: () => Steps<ScratchStore>,
  context: StepContext,
): Steps<RehearsedRollback | null> {
  const leaving = listServingRemovals(view, stack, steps);
  if (leaving.length === 0) return null;
  const isEarly = ({ kind, name }: DeploymentStep) =>
    kind === "remove-service" && !leaving.some(({ spec }) => spec.name === name);
  const scratch = yield* createScratch();
  try {
    const early = yield* rehearseSteps(scratch, steps.filter(isEarly), context);
    const rest = yield* rehearseAtomically(
      scratch,
      steps.filter((step) => !isEarly(step)),
      context,
    );
    return { scratch, rehearsed: [...early, ...rest], lateRemovals: leaving.map(({ id }) => id) };
  } catch (error) {
    if (error instanceof ShoalError) return null;
    throw error;
  }
}

/** Returns the services that the steps remove, although the one that gets their route cannot serve it yet. */
export function listServingRemovals(
  view: View,
  stack: string,
  steps: readonly DeploymentStep[],
): readonly Service[] {
  const find = (name: string) => findStackService(view, stack, name);
  const hosts = new Set(
    steps.flatMap((step) =>
      step.kind === "service" && !find(step.name) ? readRouting(step.spec.labels).hosts : [],
    ),
  );
  // The other service may already exist, as after a rollback that has not succeeded.
  const routes = new Set(
    steps.flatMap((step) => {
      const service = step.kind === "service" && find(step.name);
      if (!service) return [];
      const served = isReadyForRequests(view, service) ? listRoutes(getServedSpec(service)) : [];
      return listRoutes(step.spec).filter((route) => !served.includes(route));
    }),
  );
  if (hosts.size + routes.size === 0) return [];
  const isNeeded = (service: Service) =>
    listClaimedHosts(service).some((host) => hosts.has(host)) ||
    listRoutes(getServedSpec(service)).some((route) => routes.has(route));
  const givers = new Set(listSuccessions(view, stack, steps).map(({ predecessor }) => predecessor));
  return steps
    .flatMap(({ kind, name }) => (kind === "remove-service" && find(name)) || [])
    .filter((one) => !givers.has(one) && isNeeded(one));
}

function listRoutes({ labels }: ServiceSpec): readonly string[] {
  return readRouting(labels).routes.map(formatRoute);
}

/** Adds the removals that an unfinished rollback has left to the deployment that replaces it. */
export function withLeftRemovals(
  view: View,
  previous: Deployment | undefined,
  steps: readonly DeploymentStep[],
): readonly DeploymentStep[] {
  const left = (previous?.result === null ? (previous.lateRemovals ?? []) : [])
    .flatMap((id) => view.table("services").get(id)?.spec.name ?? [])
    .filter((name) => !steps.some((step) => step.kind.endsWith("service") && step.name === name));
  return [...left.map((name) => ({ kind: "remove-service", name }) as const), ...steps];
}

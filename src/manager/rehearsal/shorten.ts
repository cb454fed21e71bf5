/**
 * Limits the number of batches of a large update or job in a rehearsal. Each batch reads all tasks
 * of the service, so the exact work would grow with the square of their number.
 */
import { defaultUpdate } from "../../model/defaults.ts";
import type { Service, ServiceSpec, UpdateConfig } from "../../model/service.ts";
import type { ActionGroup } from "../../store/types.ts";
import { batchesMax } from "./limits.ts";

export interface Size {
  readonly nodeCount: number;
  /** The maximum number of batches of an update. */
  readonly batches: number;
}

export function isShortened(spec: ServiceSpec, size: Size): boolean {
  return shortenSpec(spec, size) !== spec;
}

export function shorten<S extends Pick<Service, "spec">>(service: S, size: Size): S {
  const spec = shortenSpec(service.spec, size);
  return spec === service.spec ? service : { ...service, spec };
}

export function shortenWrites(group: ActionGroup, size: Size): ActionGroup {
  return group.map((action) =>
    action.table === "services" && action.kind === "put"
      ? { ...action, row: shorten(action.row, size) }
      : action,
  );
}

/** An update gets larger batches, and a job ends early. */
function shortenSpec(spec: ServiceSpec, size: Size): ServiceSpec {
  const { mode } = spec;
  if (mode.kind === "global-job") return spec;
  if (mode.kind === "replicated-job") {
    const totalCompletions = batchesMax * mode.maxConcurrent;
    if (mode.totalCompletions <= totalCompletions) return spec;
    return { ...spec, mode: { ...mode, totalCompletions } };
  }
  const parallelism = Math.ceil(
    (mode.kind === "global" ? size.nodeCount : mode.replicas) / size.batches,
  );
  const widen = (config: UpdateConfig | null): UpdateConfig | null => {
    const current = config ?? defaultUpdate;
    const isWideEnough = current.parallelism === 0 || current.parallelism >= parallelism;
    return isWideEnough ? config : { ...current, parallelism };
  };
  const [update, rollback] = [widen(spec.update), widen(spec.rollback)];
  return update === spec.update && rollback === spec.rollback
    ? spec
    : { ...spec, update, rollback };
}

/** Returns the warning for a service that was shortened. */
export function describeShortening({ mode }: ServiceSpec): string {
  return mode.kind === "replicated-job"
    ? `only the first ${batchesMax * mode.maxConcurrent} tasks of the job are predicted`
    : "the update is large, so it is predicted in fewer batches, and its tasks may get other nodes";
}

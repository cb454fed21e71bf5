/** The replica count of a service with `shoal.scale` belongs to the leader, and not to its spec's author. */
import { clampToRange, readScalePolicy } from "../../../model/scale-policy.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";

/**
 * Returns the spec to store when `spec` is written. If it has a range, it gets the current count,
 * moved into that range. Only a new service, whose `before` is null, starts with the written count.
 */
export function keepDecidedCount(
  spec: ServiceSpec,
  before: Pick<Service, "spec"> | null,
): ServiceSpec {
  const policy = readScalePolicy(spec);
  if (policy === null) return spec;
  return withReplicas(spec, clampToRange(getReplicas(before?.spec ?? spec), policy));
}

/** Returns a warning if `keepDecidedCount` overrides the count that a user has written. */
export function ignoredCountWarnings(
  spec: ServiceSpec,
  before: Pick<Service, "spec"> | null,
): string[] {
  const [written, kept] = [getReplicas(spec), getReplicas(keepDecidedCount(spec, before))];
  // A client that sets no count sends the current one, or 1 for a new service.
  const isUnset = written === (before === null ? 1 : getReplicas(before.spec));
  if (written === kept || isUnset) return [];
  const advice = describeFixedCount(spec.name, written);
  return [
    `the replica count ${written} was not applied: the service has the label shoal.scale, and its count is ${kept}; ${advice}`,
  ];
}

/** Returns the instruction for setting a fixed replica count on an autoscaled service. */
export function describeFixedCount(name: string, replicas: number): string {
  return replicas === 0
    ? "to stop the service, remove the labels shoal.scale and shoal.scale.* first"
    : `to hold a count, run "shoal service update --label-add shoal.scale=${replicas}-${replicas} ${name}" as a deployer or an administrator`;
}

/** Returns the spec with the maximum of its range, if it has one. Quotas count that. */
export function withLargestCount(spec: ServiceSpec): ServiceSpec {
  const policy = readScalePolicy(spec);
  return policy === null ? spec : withReplicas(spec, policy.max);
}

export function getReplicas({ mode }: Pick<ServiceSpec, "mode">): number {
  return mode.kind === "replicated" ? mode.replicas : 0;
}

export function withReplicas(spec: ServiceSpec, replicas: number): ServiceSpec {
  return getReplicas(spec) === replicas
    ? spec
    : { ...spec, mode: { kind: "replicated", replicas } };
}

/** Finds the labels of a routed service that are meant for its routes, but have no effect on them. */
import { isRouted } from "../../../model/http-routes.ts";
import {
  findIntendedLabels,
  guessRestriction,
  labelWarnings,
  resemblesShoalKey,
  routeKeyPattern,
} from "../../../model/label-warnings.ts";
import { findLabel, type LabelDefinition, readLabel } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import { restrictingLabels } from "./site-rules.ts";

export interface IgnoredLabel {
  readonly target: "service" | "container";
  readonly key: string;
  /** True if it asks for a restriction that the service lacks. Its routes then admit nobody. */
  readonly closesRoutes: boolean;
}

const cache = new WeakMap<ServiceSpec, readonly IgnoredLabel[]>();

export function listIgnoredLabels(spec: ServiceSpec): readonly IgnoredLabel[] {
  if (!isRouted(spec.labels)) return [];
  const ignored = cache.get(spec) ?? [
    ...findIgnored(spec, "service", spec.labels),
    ...findIgnored(spec, "container", spec.task.container.labels),
  ];
  cache.set(spec, ignored);
  return ignored;
}

export function findClosingLabel(spec: ServiceSpec): IgnoredLabel | undefined {
  return listIgnoredLabels(spec).find(({ closesRoutes }) => closesRoutes);
}

/** Returns a sentence that names the label, and how to correct it. */
export function describeIgnoredLabel({ target, key }: IgnoredLabel): string {
  const [warning] = labelWarnings(target, { [key]: "" });
  return warning ?? `${target} label "${key}" has no effect: its value is invalid`;
}

function findIgnored(spec: ServiceSpec, target: IgnoredLabel["target"], labels: Labels) {
  const corrections = findIntendedLabels(labels);
  return Object.keys(labels)
    .filter(resemblesShoalKey)
    .flatMap((key): IgnoredLabel[] => {
      const known = findLabel(key);
      // These words are as close to `login` as a typing error, but ask for no restriction.
      const intended =
        known ??
        (/[\W_]logs?$/i.test(key) && routeKeyPattern.test(key) ? undefined : corrections.get(key));
      const restriction = intended === undefined ? guessRestriction(key) : asRestriction(intended);
      const closesRoutes = restriction !== null && readLabel(restriction, spec.labels) === null;
      const isForRoutes =
        intended === undefined
          ? restriction !== null || routeKeyPattern.test(key)
          : intended.key.startsWith("shoal.http.");
      // A known label of the service is ignored only if an earlier release has stored an invalid value.
      const isIgnored =
        known === undefined ||
        (target === "container" ? spec.labels[key] === undefined : closesRoutes);
      return isForRoutes && isIgnored ? [{ target, key, closesRoutes }] : [];
    });
}

function asRestriction(label: LabelDefinition): LabelDefinition | null {
  return restrictingLabels.find((other) => other === label) ?? null;
}

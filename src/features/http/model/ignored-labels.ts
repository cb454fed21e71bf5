/** Finds the labels of a routed service that are meant for its routes, but have no effect on them. */
import { isRouted } from "../../../model/http-routes.ts";
import {
  findIntendedLabel,
  labelWarnings,
  resemblesShoalKey,
} from "../../../model/label-warnings.ts";
import { findLabel, type LabelDefinition, readLabel, shoalLabels } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";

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
    ...Object.keys(spec.labels).flatMap((key) => judge(spec, "service", key)),
    ...Object.keys(spec.task.container.labels).flatMap((key) => judge(spec, "container", key)),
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

function judge({ labels }: ServiceSpec, target: IgnoredLabel["target"], key: string) {
  if (!resemblesShoalKey(key)) return [];
  const known = findLabel(key);
  const intended = known ?? findIntendedLabel(key);
  const restriction = intended === undefined ? guessRestriction(key) : asRestriction(intended);
  const closesRoutes = restriction !== null && readLabel(restriction, labels) === null;
  const isForRoutes =
    intended === undefined
      ? restriction !== null || /^\W*\w+[\W_]https?[\W_]/i.test(key)
      : intended.key.startsWith("shoal.http.");
  // Only an earlier release can have stored an invalid value.
  const isIgnored =
    known === undefined || (target === "container" ? labels[key] === undefined : closesRoutes);
  return isForRoutes && isIgnored ? [{ target, key, closesRoutes }] : [];
}

function asRestriction(label: LabelDefinition): LabelDefinition | null {
  return label === shoalLabels.httpAuth || label === shoalLabels.httpAllow ? label : null;
}

/** Recognizes the words that other proxies use, such as `basicauth` and `ipwhitelist`. */
function guessRestriction(key: string): LabelDefinition | null {
  const [, word = ""] =
    /^\W*[a-z]+[\W_](?:https?[\W_](.*)|(auth|allow)$)/i.exec(key)?.filter(Boolean) ?? [];
  if (/allow|deny|whitelist|sourcerange/i.test(word)) return shoalLabels.httpAllow;
  return /auth|passw|users|login/i.test(word) ? shoalLabels.httpAuth : null;
}

/** Finds `shoal.*` labels that have no effect. They cause warnings, not errors, because any label is valid in Docker. */
import { isDeepEqual } from "../lib/deep-equal.ts";
import { editDistance } from "../lib/edit-distance.ts";
import {
  allLabels,
  findLabel,
  type LabelDefinition,
  type LabelTarget,
  labelKey,
  shoalLabels,
} from "./labels.ts";
import type { Labels } from "./stored.ts";

/** The maximum number of warnings for one set of labels. */
const warningsMax = 20;
/** Longer keys are truncated, which also limits the cost of finding a similar key. */
const keyLengthMax = 64;
/** The maximum number of unknown keys in one set of labels that are compared with all known ones. */
const comparedKeysMax = 20;
/** Matches keys of the form `shoal.http.NAME`, with any separators. */
export const routeKeyPattern: RegExp = /^\W*[a-z]+[\W_]https?[\W_](.*)/i;

/** Returns one sentence for each label that is unknown, misplaced or overridden. */
export function labelWarnings(target: LabelTarget, labels: Labels): string[] {
  const warnings: string[] = [];
  const intended = findIntendedLabels(labels);
  for (const key in labels) {
    const hasPrefix = key.slice(0, 6).toLowerCase() === "shoal.";
    if (!hasPrefix && !intended.has(key)) continue;
    const reason = findIgnoreReason(target, key, labels);
    if (reason === null) continue;
    if (warnings.length === warningsMax) return [...warnings, "more shoal.* labels have no effect"];
    warnings.push(`${target} label ${quoted(key)} has no effect: ${reason}`);
  }
  return warnings;
}

function findIgnoreReason(target: LabelTarget, key: string, labels: Labels): string | null {
  const definition = findLabel(key);
  if (definition === undefined) {
    const nearest = nearestLabel(key);
    const targetHint = nearest.targets.includes(target)
      ? ""
      : ` ${describeTargets(nearest, target)}`;
    return `Shoal does not know it; the most similar label is "${nearest.key}"${targetHint}`;
  }
  if (definition.isInternal === true) return null;
  if (!definition.targets.includes(target)) return `set it ${describeTargets(definition, target)}`;
  if (!definition.spellings.includes(key)) return null;
  const effectiveKey = labelKey(definition, labels);
  const [effective, own] = [effectiveKey, key].map((x) => definition.parser.parse(labels[x] ?? ""));
  return isDeepEqual(effective, own) ? null : `"${effectiveKey}" overrides it`;
}

function describeTargets({ targets }: LabelDefinition, actualTarget: LabelTarget): string {
  if (actualTarget === "container" && targets.includes("service")) {
    return "on a service (service create --label, or deploy.labels in a stack file)";
  }
  return `on ${targets.map((candidate) => (candidate === "swarm" ? "the swarm" : `a ${candidate}`)).join(" or ")}`;
}

/** Returns true if the key's first word is `shoal`, with at most one typing error. */
export function resemblesShoalKey(key: string): boolean {
  const [word = ""] = /[a-z]+/.exec(key.slice(0, keyLengthMax).toLowerCase()) ?? [];
  if (word.startsWith("shoal")) return true;
  if (word.length < 4 || word.length > 6) return false;
  return [...word].sort().join("") === "ahlos" || editDistance(word, "shoal") <= 1;
}

/** Returns, for each unknown key, the label from which it differs only by separators and a typing error. */
export function findIntendedLabels(labels: Labels): ReadonlyMap<string, LabelDefinition> {
  const unknown = Object.keys(labels).filter((key) => resemblesShoalKey(key) && !findLabel(key));
  return new Map(
    unknown.slice(0, comparedKeysMax).flatMap((key) => {
      const nearest = nearestLabel(key);
      const input = normalized(key.slice(0, keyLengthMax));
      const isClose = (spelling: string) => editDistance(input, normalized(spelling)) <= 2;
      return nearest.spellings.some(isClose) ? [[key, nearest] as const] : [];
    }),
  );
}

/** Returns the label whose current or earlier name is most similar to `key`. Separators and case are ignored. */
export function nearestLabel(key: string): LabelDefinition {
  const restriction = guessRestriction(key);
  if (restriction !== null) return restriction;
  const input = normalized(key.slice(0, keyLengthMax));
  const scored = allLabels
    .filter(({ isInternal }) => isInternal !== true)
    .flatMap((definition) => definition.spellings.map((spelling) => ({ definition, spelling })))
    .map(({ definition, spelling }) => {
      const normalizedKey = normalized(spelling);
      // A truncated key, such as shoal.restart, matches the label that starts with it. If it ends
      // within a word, a label that differs by only one letter is closer.
      const prefixDistance = spelling.startsWith(`${key}.`) ? 0.5 : 1.5;
      const distanceMax = normalizedKey.startsWith(input)
        ? prefixDistance
        : Number.POSITIVE_INFINITY;
      return { definition, distance: Math.min(distanceMax, editDistance(input, normalizedKey)) };
    });
  return scored.reduce((best, candidate) => (candidate.distance < best.distance ? candidate : best))
    .definition;
}

/** Recognizes the words that other proxies use for a restriction, such as `basicauth` and `ipwhitelist`. */
export function guessRestriction(key: string): LabelDefinition | null {
  const word =
    routeKeyPattern.exec(key)?.[1] ??
    /^shoal\.((?:forward.?|basic.?)?auth|allow|login)$/.exec(key)?.[1] ??
    "";
  if (/allow|deny|whitelist|sourcerange/i.test(word)) return shoalLabels.httpAllow;
  if (/forward.?auth|auth.?(request|url)/i.test(word)) return shoalLabels.httpForwardAuth;
  if (/auth|passw|users/i.test(word)) return shoalLabels.httpAuth;
  return /login/i.test(word) ? shoalLabels.httpLogin : null;
}

function normalized(key: string): string {
  return key.toLowerCase().replace(/[^a-z0-9]/g, "");
}

/** Warnings are printed on terminals, so control characters are replaced. */
function quoted(key: string): string {
  const truncated = key.length > keyLengthMax ? `${key.slice(0, keyLengthMax)}...` : key;
  return `"${truncated.replace(/\p{C}/gu, "?")}"`;
}

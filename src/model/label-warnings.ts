/** Finds `shoal.*` labels that have no effect. They cause warnings, not errors, because any label is valid in Docker. */
import { editDistance } from "../lib/edit-distance.ts";
import { allLabels, findLabel, type LabelDefinition, type LabelTarget } from "./labels.ts";
import type { Labels } from "./stored.ts";

/** The most warnings for one set of labels. */
const warningsMax = 20;
/** Longer keys are truncated, which also limits the cost of finding a similar key. */
const keyLengthMax = 64;

/** Returns one sentence for each label that is unknown, misplaced or overridden. */
export function labelWarnings(target: LabelTarget, labels: Labels): string[] {
  const warnings: string[] = [];
  for (const key in labels) {
    if (key.slice(0, 6).toLowerCase() !== "shoal.") continue;
    const reason = whyIgnored(target, key, labels);
    if (reason === null) continue;
    if (warnings.length === warningsMax) return [...warnings, "more shoal.* labels have no effect"];
    warnings.push(`${target} label ${quoted(key)} has no effect: ${reason}`);
  }
  return warnings;
}

function whyIgnored(target: LabelTarget, key: string, labels: Labels): string | null {
  const known = findLabel(key);
  if (known === undefined) {
    const nearest = nearestLabel(key);
    const place = nearest.targets.includes(target) ? "" : ` ${placeOf(nearest, target)}`;
    return `Shoal does not know it; the most similar label is "${nearest.key}"${place}`;
  }
  if (known.isInternal === true) return null;
  if (!known.targets.includes(target)) return `set it ${placeOf(known, target)}`;
  if (!known.spellings.includes(key)) return null;
  const used = known.spellings.find((spelling) => labels[spelling] !== undefined) ?? key;
  return labels[used] === labels[key] ? null : `"${used}" overrides it`;
}

function placeOf({ targets }: LabelDefinition, given: LabelTarget): string {
  if (given === "container" && targets.includes("service")) {
    return "on a service (service create --label, or deploy.labels in a stack file)";
  }
  return `on ${targets.map((one) => (one === "swarm" ? "the swarm" : `a ${one}`)).join(" or ")}`;
}

function nearestLabel(key: string): LabelDefinition {
  const given = normalized(key.slice(0, keyLengthMax));
  const scored = allLabels
    .filter(({ isInternal }) => isInternal !== true)
    .map((definition) => {
      const known = normalized(definition.key);
      // A key that stops early, such as shoal.restart, means the label that it begins.
      return { definition, distance: known.startsWith(given) ? 0 : editDistance(given, known) };
    });
  return scored.reduce((best, one) => (one.distance < best.distance ? one : best)).definition;
}

function normalized(key: string): string {
  return key.toLowerCase().replace(/[-_.]/g, "");
}

/** Warnings are printed on terminals, so control characters are replaced. */
function quoted(key: string): string {
  const shown = key.length > keyLengthMax ? `${key.slice(0, keyLengthMax)}...` : key;
  return `"${shown.replace(/\p{C}/gu, "?")}"`;
}

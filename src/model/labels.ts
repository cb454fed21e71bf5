/**
 * Finds, reads and validates `shoal.*` labels. To add a label, declare it in a file that
 * label-list.ts names, read it with `readLabel`, and run `npm run reference`.
 */

import { isDeepEqual } from "../lib/deep-equal.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import { findName, type LabelDefinition, type LabelTarget } from "./label-definition.ts";
import * as declared from "./label-list.ts";
import type { Labels } from "./stored.ts";

export type { LabelChange, LabelDefinition, LabelTarget } from "./label-definition.ts";

export const shoalLabels: typeof declared = { ...declared };

/** All labels, in the order of their keys. */
export const allLabels: readonly LabelDefinition[] = Object.values(shoalLabels).sort((a, b) =>
  a.key < b.key ? -1 : 1,
);

/** Returns the text of a label under any of its names and spellings. */
export function labelText({ spellings }: LabelDefinition, labels: Labels): string | undefined {
  for (const key of spellings) {
    if (labels[key] !== undefined) return labels[key];
  }
  return undefined;
}

/** Returns the key under which `labelText` finds a label, or its current name if it is not set. */
export function labelKey({ key, spellings }: LabelDefinition, labels: Labels): string {
  return spellings.find((spelling) => labels[spelling] !== undefined) ?? key;
}

/**
 * Returns the value of a label, or its default. An invalid value counts as absent, because a
 * release that did not know the label may have stored it.
 */
export function readLabel<T>(definition: LabelDefinition<T>, labels: Labels): T {
  const text = labelText(definition, labels);
  return (text === undefined ? undefined : definition.parser.parse(text)) ?? definition.fallback;
}

const labelsBySpelling: ReadonlyMap<string, LabelDefinition> = new Map(
  allLabels.flatMap((definition) => definition.spellings.map((key) => [key, definition] as const)),
);
const portLabels = allLabels.filter(({ hasPortSuffix }) => hasPortSuffix === true);

/** Returns the label that a key belongs to, or undefined if the key is unknown. */
export function findLabel(key: string): LabelDefinition | undefined {
  return (
    labelsBySpelling.get(key) ??
    portLabels.find(({ spellings }) => spellings.some((spelling) => key.startsWith(`${spelling}.`)))
  );
}

/**
 * Throws ShoalError("invalid") for the first label of this target that has an invalid value, or
 * another value under its earlier name.
 */
export function validateLabelValues(target: LabelTarget, labels: Labels): void {
  for (const key of Object.keys(labels)) {
    const definition = key.startsWith("shoal.") ? findLabel(key) : undefined;
    if (definition === undefined || !definition.targets.includes(target)) continue;
    const text = labels[key] ?? "";
    const value = definition.parser.parse(text);
    if (value === undefined) {
      const clauses = [definition.parser.explain?.(text), `expected ${definition.parser.expected}`];
      throw invalidLabel(key, text, clauses.filter(Boolean).join("; "));
    }
    const earlier = labelKey(definition, labels);
    if (findName(definition, earlier) === findName(definition, key)) continue;
    if (isDeepEqual(value, definition.parser.parse(labels[earlier] ?? ""))) continue;
    throw invalidLabel(
      key,
      text,
      `${earlier} is the earlier name of this label and has another value; remove ${earlier}`,
    );
  }
}

export const confidentialKeys: readonly string[] = allLabels.flatMap(
  ({ isConfidential, spellings }) => (isConfidential ? spellings : []),
);

const shownLengthMax = 500;

export function invalidLabel(key: string, text: string, reason: string): ShoalError {
  if (confidentialKeys.includes(key)) return failure("invalid", `invalid label ${key}: ${reason}`);
  // Errors are printed on terminals, so control characters are escaped.
  const shown = (
    text.length > shownLengthMax ? `${text.slice(0, shownLengthMax)}...` : text
  ).replace(/\p{Cc}/gu, (character) => JSON.stringify(character).slice(1, -1));
  return failure("invalid", `invalid label ${key}=${shown}: ${reason}`);
}

/** Selects the cases of a large test matrix. */
import { sampleMatrix } from "../../sim/sample.ts";
import { isLong, testSeed } from "./command.ts";

/** True if the long tests run only a sample of their cases, as in a release. */
export const isSampled: boolean = process.env["SHOAL_SAMPLED_TESTS"] === "1";

/** True if tests use their largest amounts of data and repetitions. */
export const isFullSize: boolean = isLong && !isSampled;

/**
 * Marks the cases that run. The short cases always do. `script/test --long` adds all others,
 * and `--sample` only enough of them that each value of each axis occurs.
 */
export function selectCases<Case extends { readonly isShort: boolean }>(
  cases: readonly Case[],
  valuesOf: (one: Case) => readonly string[],
): readonly (Case & { readonly isSelected: boolean })[] {
  const shortCases = cases.filter(({ isShort }) => isShort);
  const longCases = isSampled ? sampleMatrix(cases, valuesOf, testSeed, shortCases) : cases;
  const selected = new Set(isLong ? longCases : shortCases);
  return cases.map((one) => ({ ...one, isSelected: selected.has(one) }));
}

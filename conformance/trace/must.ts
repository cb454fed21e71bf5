/** The assertion that the checker uses to reject an impossible trace. */

/** An event that does not follow from the previous ones. */
export class ImpossibleStep extends Error {
  override readonly name = "ImpossibleStep";
}

/** Throws an ImpossibleStep with the message `why` unless `condition` is true. */
export function must(condition: boolean, why: string): asserts condition {
  if (!condition) throw new ImpossibleStep(why);
}

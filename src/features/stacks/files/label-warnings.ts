/** Warns about ineffective `shoal.*` labels in a stack's request bodies. */
import { labelWarnings } from "../../../model/label-warnings.ts";
import type { LabelTarget } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";

/** Returns the warnings for the Engine API spec `body`, each prefixed with `name`. */
export function bodyLabelWarnings(target: LabelTarget, name: string, body: object): string[] {
  const { Labels: labels } = body as { readonly Labels?: Labels };
  return labelWarnings(target, labels ?? {}).map((warning) => `${name}: ${warning}`);
}

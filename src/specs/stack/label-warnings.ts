/** Warns about `shoal.*` labels in the request bodies of a stack that have no effect. */
import { labelWarnings } from "../../model/label-warnings.ts";
import type { LabelTarget } from "../../model/labels.ts";
import type { Labels } from "../../model/stored.ts";

/** `body` is a spec of the Engine API. Each warning begins with `name`. */
export function bodyLabelWarnings(target: LabelTarget, name: string, body: object): string[] {
  const { Labels: labels } = body as { readonly Labels?: Labels };
  return labelWarnings(target, labels ?? {}).map((warning) => `${name}: ${warning}`);
}

/** Decides which values a plan hides, because plans end up in the logs of pipelines. */

import { findLabel } from "../../../model/labels.ts";
import { findComposeKey, type ValueKind } from "./compose-keys.ts";
import type { FieldChangeJson, PlanJson } from "./stack-plan.ts";

const hiddenValue = "(hidden)";
/** A shorter value also occurs inside other words by chance, so it counts only as a whole word. */
const distinctLengthMin = 6;

/** `interpolated` has the values of the variables that the Compose files use. Only the client knows them. */
export function hideValue(
  change: FieldChangeJson,
  interpolated: readonly string[] = [],
): FieldChangeJson {
  const { Field, Old, New } = change;
  const key = findComposeKey(Field);
  const kind = key.label === undefined ? key.kind : classifyLabel(key.label);
  const isInterpolated = (text: string | null) =>
    text !== null && interpolated.some((value) => contains(text, value));
  const isHidden = kind === "text" || (kind === "name" && [Old, New].some(isInterpolated));
  if (!isHidden) return change;
  const hide = (text: string | null) => (text === null ? null : hiddenValue);
  return { ...change, Old: hide(Old), New: hide(New), Hidden: true };
}

/** It also hides what the manager of an earlier release shows. */
export function hideValues(plan: PlanJson, interpolated: readonly string[] = []): PlanJson {
  const Services = plan.Services.map((service) => ({
    ...service,
    Changes: service.Changes.map((change) => hideValue(change, interpolated)),
  }));
  return { ...plan, Services };
}

/** Another program's label can hold a password, as that of a proxy's basic authentication does. */
function classifyLabel(name: string): ValueKind {
  if (name === "com.docker.stack.namespace") return "setting";
  const definition = findLabel(name);
  return definition === undefined || definition.isConfidential ? "text" : "name";
}

function contains(text: string, value: string): boolean {
  // The value of a list is its JSON.
  return [value, JSON.stringify(value).slice(1, -1)].some((spelling) => {
    if (spelling === "" || !text.includes(spelling)) return false;
    if (spelling.length >= distinctLengthMin) return true;
    const parts = text.split(spelling);
    return parts.some(
      (part, index) => index > 0 && !/^\w/.test(part) && !/\w$/.test(parts[index - 1] ?? ""),
    );
  });
}

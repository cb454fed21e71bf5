/** Computes the differences between two specs, for the preview of a change. */

export interface Difference {
  /** The dotted path of the field, such as `TaskTemplate.ContainerSpec.Image`. */
  readonly path: string;
  readonly before: string;
  readonly after: string;
}

export function differences(before: unknown, after: unknown, path = ""): readonly Difference[] {
  if (JSON.stringify(before) === JSON.stringify(after)) return [];
  if (isDict(before) && isDict(after)) {
    const keys = new Set([...Object.keys(before), ...Object.keys(after)]);
    return [...keys].flatMap((key) =>
      differences(before[key], after[key], path === "" ? key : `${path}.${key}`),
    );
  }
  return [{ path, before: formatValue(before), after: formatValue(after) }];
}

/** Sorts a spec's keys and removes empty fields, so that two specs can be compared. */
export function normalizeSpec(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(normalizeSpec);
  if (!isDict(value)) return value;
  const fields = Object.entries(value)
    .map(([key, field]) => [key, normalizeSpec(field)] as const)
    .filter(([, field]) =>
      typeof field === "object" ? Object.keys(field ?? {}).length > 0 : Boolean(field),
    )
    .sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(fields);
}

function isDict(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function formatValue(value: unknown): string {
  if (value === undefined || value === null) return "(not set)";
  return typeof value === "string" ? value : JSON.stringify(value);
}

/** The differences between two specs, for people who are about to make the change. */

export interface Difference {
  /** Fields from the outside in, e.g. `TaskTemplate.ContainerSpec.Image`. */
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
  return [{ path, before: shown(before), after: shown(after) }];
}

/** A spec in one order, without fields that say nothing, so that two of them can be compared. */
export function plainSpec(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(plainSpec);
  if (!isDict(value)) return value;
  const fields = Object.entries(value)
    .map(([key, one]) => [key, plainSpec(one)] as const)
    .filter(([, one]) =>
      typeof one === "object" ? Object.keys(one ?? {}).length > 0 : Boolean(one),
    )
    .sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(fields);
}

function isDict(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function shown(value: unknown): string {
  if (value === undefined || value === null) return "nothing";
  return typeof value === "string" ? value : JSON.stringify(value);
}

/**
 * Finds what has changed between two readings of the services, and who wrote it. The leader also
 * writes specs, so a change during a command need not be the command's.
 */
import { hasOpenUpdate, type Service, stackOf } from "../state.ts";

export interface ServiceChange {
  readonly name: string;
  readonly stack: string | undefined;
  readonly before: Service | undefined;
  readonly after: Service | undefined;
  /** One line for each changed field, with its old and its new value. */
  readonly fields: readonly string[];
}

export interface Writer {
  /** It is null for the leader. */
  readonly user: string | null;
  /** What shows that this is the writer. */
  readonly evidence: string;
}

export interface TracedChange extends ServiceChange {
  readonly writers: readonly Writer[];
}

/** Returns the JSON of each field by its dotted path. A list counts as one field. */
export function listFields(value: unknown, path: string): ReadonlyMap<string, string> {
  if (value === undefined) return new Map();
  const isRecord = typeof value === "object" && value !== null && !Array.isArray(value);
  const entries = isRecord ? Object.entries(value) : [];
  if (entries.length === 0) return new Map([[path, JSON.stringify(value)]]);
  return new Map(entries.flatMap(([key, field]) => [...listFields(field, `${path}.${key}`)]));
}

/** Lists the services that were created or removed, that have another spec, or that slept or woke. */
export function listChanges(
  earlier: readonly Service[],
  later: readonly Service[],
): readonly ServiceChange[] {
  const services = new Map([...later, ...earlier].map((service) => [service.ID, service]));
  return [...services.values()].flatMap((service) => {
    const [before, after] = [earlier, later].map((list) =>
      list.find(({ ID }) => ID === service.ID),
    );
    const fields =
      before && after ? compare(before, after) : [`It was ${after ? "created" : "removed"}.`];
    if (fields.length === 0) return [];
    return { name: service.Spec.Name, stack: stackOf(service), before, after, fields };
  });
}

function compare(before: Service, after: Service): readonly string[] {
  const select = ({ Spec, SleepStatus }: Service) => [Spec, SleepStatus?.State];
  if (JSON.stringify(select(before)) === JSON.stringify(select(after))) return [];
  const read = ({ Spec, SleepStatus }: Service) =>
    new Map([...listFields(Spec, "Spec"), ...listFields(SleepStatus?.State, "SleepStatus.State")]);
  const [old, current] = [read(before), read(after)];
  return [...new Set([...old.keys(), ...current.keys()])]
    .filter((path) => old.get(path) !== current.get(path))
    .map((path) => `${path}: ${old.get(path) ?? "absent"} -> ${current.get(path) ?? "absent"}`);
}

/**
 * Returns the work of the leader that explains a change, or null. `deploying` has the stacks whose
 * atomic deployment was in progress before the first reading.
 */
export function findLeaderWork(
  { stack, before, after, fields }: ServiceChange,
  deploying: readonly string[],
): string | null {
  // A job or a removed service has no update status that would show the leader's part in this.
  if (stack !== undefined && deploying.includes(stack))
    return `an atomic deployment of ${stack} was in progress`;
  if (before === undefined) return null;
  if (hasOpenUpdate(before)) return `its update was open: ${before.UpdateStatus?.Message}`;
  if (after?.UpdateStatus?.State.startsWith("rollback")) return after.UpdateStatus.Message;
  const isAutoscaled = before.Spec.Labels?.["shoal.scale"] !== undefined;
  const isCount = (field: string) => /^(SleepStatus|Spec\.Mode\.Replicated)\./.test(field);
  return isAutoscaled && fields.every(isCount) ? "it decides the number of tasks" : null;
}

/** A change without any known writer is also blamed on the user whose command was running. */
export function isBlamedOn(user: string, { writers }: TracedChange): boolean {
  return writers.length === 0 || writers.some((writer) => writer.user === user);
}

export function describeChange(change: ServiceChange | TracedChange): string {
  const lines = [...change.fields];
  if ("writers" in change) {
    for (const { user, evidence } of change.writers)
      lines.push(`Written by ${user ?? "the leader"}: ${evidence}`);
    if (change.writers.length === 0)
      lines.push("No revision names a writer, and the leader had no reason to write.");
  }
  return [`${change.name}:`, ...lines].join("\n  ");
}

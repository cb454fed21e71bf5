/** Flattens a service spec into a list of fields for display. */
import { formatBytes } from "./format.ts";

export interface SpecField {
  /** The path in the Engine API's spec, such as `UpdateConfig.Delay`. */
  readonly path: string;
  readonly value: string;
}

const durationField =
  /\.(Delay|Monitor|Window|StopGracePeriod|Interval|Timeout|StartPeriod|StartInterval)$/;

/** Lists every field that has a value. Durations, sizes and CPUs are given with their units. */
export function listSpecFields(value: unknown, path = ""): readonly SpecField[] {
  if (value === null || value === undefined) return [];
  if (typeof value === "number") return [{ path, value: formatNumber(path, value) }];
  if (typeof value !== "object") return [{ path, value: String(value) }];
  if (Array.isArray(value)) {
    return value.flatMap((item, index) => listSpecFields(item, `${path}[${index}]`));
  }
  const entries = Object.entries(value);
  // A mode such as `Global` is an empty object whose presence is the setting.
  if (entries.length === 0 && path.startsWith("Mode.")) return [{ path, value: "true" }];
  return entries.flatMap(([key, item]) =>
    listSpecFields(item, path === "" ? key : `${path}.${key}`),
  );
}

function formatNumber(path: string, value: number): string {
  if (durationField.test(path)) return `${value / 1e9} s`;
  if (path.endsWith(".NanoCPUs")) return `${value / 1e9} CPUs`;
  if (/\.(MemoryBytes|SizeBytes)$/.test(path)) return formatBytes(value);
  return /\.(File|TmpfsOptions)\.Mode$/.test(path) ? `0${value.toString(8)}` : String(value);
}

/** Describes the changes of a service in the words of its Compose file. */

import { findComposeKey } from "./compose-keys.ts";
import type { FieldChangeJson, ServicePlanJson } from "./stack-plan.ts";

/** Stands for the digest of an image that a plan has not built. */
export const unbuiltDigest: string = `sha256:${"0".repeat(64)}`;
/** The number of variables that the summary of a new service names. */
const variablesShownMax = 5;

export interface ChangeText {
  /** Such as `image`, `environment.MODE` or `volumes[/data]`. */
  readonly key: string;
  /** A side is null if the key is not set there. */
  readonly before: string | null;
  readonly after: string | null;
  /** True if the values are placeholders. */
  readonly isHidden: boolean;
}

/** A mount, secret or network that is added or removed is one change, and so are the variables of a new service. */
export function describeChanges({
  Action,
  Changes,
}: Pick<ServicePlanJson, "Action" | "Changes">): readonly ChangeText[] {
  const groups = Map.groupBy(Changes, ({ Field, Hidden }) => {
    const { key, item } = findComposeKey(Field);
    const isSummarized = Action === "create" && Hidden && key.startsWith("environment.");
    return isSummarized ? "environment" : (item?.key ?? key);
  });
  // These only follow from the change of another key.
  if (groups.has("image")) groups.delete("image (as written)");
  if (Action === "create") groups.delete("deploy.replicas (at a time)");
  return [...groups]
    .flatMap(([key, changes]) =>
      key === "environment" ? summarizeVariables(changes) : describeGroup(key, changes),
    )
    .sort((a, b) => Number(b.key === "image") - Number(a.key === "image") || compare(a, b));
}

/** Returns a line such as `~ deploy.replicas: 1 -> 2`. */
export function formatChange({ key, before, after, isHidden }: ChangeText): string {
  if (before === null) return `+ ${key}: ${after}`;
  if (after === null) return `- ${key}: ${before}`;
  return isHidden ? `~ ${key}: ${after}` : `~ ${key}: ${before} -> ${after}`;
}

function compare(a: ChangeText, b: ChangeText): number {
  return a.key < b.key ? -1 : 1;
}

function summarizeVariables(changes: readonly FieldChangeJson[]): ChangeText {
  const names = changes.map(({ Field }) => findComposeKey(Field).key.slice("environment.".length));
  const omitted = names.length - variablesShownMax;
  const list = names.slice(0, variablesShownMax).join(", ");
  const after = omitted > 0 ? `${list} and ${omitted} more` : list;
  return { key: "environment", before: null, after, isHidden: false };
}

function describeGroup(key: string, changes: readonly FieldChangeJson[]): readonly ChangeText[] {
  const fields = new Map(
    changes.map((change) => [findComposeKey(change.Field).item?.field, describeChange(change)]),
  );
  if (fields.has("source")) fields.delete("id");
  const target = fields.get("target");
  if (target === undefined || (target.before !== null && target.after !== null)) {
    return [...fields.values()];
  }
  const settings = [...fields]
    .map(([field, { before, after }]) => `${field} ${before ?? after}`)
    .filter((setting) => !/^(target |labels\.com\.docker\.|[ug]id 0$|mode 0444$)/.test(setting));
  const text = settings.join(", ") || (target.before === null ? "added" : "removed");
  const [before, after] = target.before === null ? [null, text] : [text, null];
  return [{ key, before, after, isHidden: false }];
}

function describeChange({ Field, Old, New, Hidden }: FieldChangeJson): ChangeText {
  const { key, kind } = findComposeKey(Field);
  const show = (value: string | null) =>
    value === null || Hidden || kind === "text" ? value : formatValue(Field, value);
  return { key, before: show(Old), after: show(New), isHidden: Hidden };
}

/** Uses the units of a Compose file, and shortens digests. */
function formatValue(field: string, value: string): string {
  if (/^\d+$/.test(value)) {
    if (field.endsWith(".NanoCPUs")) return String(Number(value) / 1e9);
    if (field.endsWith("Bytes")) return formatBytes(Number(value));
    if (field.endsWith(".Mode")) return `0${Number(value).toString(8)}`;
  }
  return value
    .replaceAll(`@${unbuiltDigest}`, " (needs a build)")
    .replace(/(@sha256:[0-9a-f]{12})[0-9a-f]{52}/g, "$1");
}

function formatBytes(bytes: number): string {
  const power = [3, 2, 1].find((one) => bytes > 0 && bytes % 1024 ** one === 0);
  return power === undefined ? String(bytes) : `${bytes / 1024 ** power}${"KMG"[power - 1]}`;
}

/** Lists the fields in which two service specs differ, with the Engine API's field names. */

import { findComposeKey } from "../../features/stacks/model/compose-keys.ts";
import { hideValue } from "../../features/stacks/model/hidden-values.ts";
import type { FieldChangeJson } from "../../features/stacks/model/stack-plan.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { writeServiceSpec } from "./service-spec.ts";

const durationField = /\.(Delay|Monitor|Window|Interval|Timeout|Start\w+|StopGracePeriod)$/;

type Fields = Readonly<Record<string, unknown>>;

/** The key of an item, for each list whose items are compared one by one. */
const itemKeys: Readonly<Record<string, (item: Fields) => unknown>> = {
  Mounts: (mount) => mount["Target"],
  Networks: (attachment) => attachment["Target"],
  Secrets: (reference) => (reference["File"] as Fields)["Name"],
  Configs: (reference) => (reference["File"] as Fields)["Name"],
  Ulimits: (limit) => limit["Name"],
};

/** Compares two normalized specs. For a new service, it lists the image and the mode. */
export function listSpecChanges(
  before: ServiceSpec | null,
  after: ServiceSpec,
  showValues: boolean,
): FieldChangeJson[] {
  const oldFields = before === null ? new Map<string, string>() : flattenSpec(before);
  const newFields = flattenSpec(after);
  return [...new Set([...oldFields.keys(), ...newFields.keys()])]
    .filter((field) => oldFields.get(field) !== newFields.get(field))
    .filter(
      (field) => before !== null || /^Mode\.|ContainerSpec\.Image$|\.Env\.|Ports$/.test(field),
    )
    .sort()
    .map((Field) => {
      const [Old, New] = [oldFields.get(Field) ?? null, newFields.get(Field) ?? null];
      const change = { Field, Key: findComposeKey(Field).key, Old, New, Hidden: false };
      return showValues ? change : hideValue(change);
    });
}

function flattenSpec(spec: ServiceSpec): ReadonlyMap<string, string> {
  const fields = new Map<string, string>();
  const visit = (value: unknown, path: string, key: string): void => {
    const getItemKey = Object.hasOwn(itemKeys, key) ? itemKeys[key] : undefined;
    if (typeof value === "number") fields.set(path, formatNumber(path, value));
    else if (typeof value !== "object" || value === null) fields.set(path, String(value));
    else if (!Array.isArray(value)) {
      for (const [name, child] of Object.entries(value)) visit(child, `${path}.${name}`, name);
    } else if (key === "Env") {
      for (const entry of value as string[]) {
        const [name, text = "(no value)"] = entry.split(/=(.*)/s);
        fields.set(`${path}.${name}`, text);
      }
    } else if (key === "Ports") fields.set(path, value.map(formatPort).join(", "));
    else if (getItemKey === undefined) fields.set(path, JSON.stringify(value));
    else for (const item of value) visit(item, `${path}[${getItemKey(item)}]`, "");
  };
  for (const [key, value] of Object.entries(writeServiceSpec(spec, true))) visit(value, key, key);
  // The label is hidden, and a moved tag can be its only change.
  for (const [index, { image }] of (readLabel(shoalLabels.preStart, spec.labels) ?? []).entries()) {
    if (image !== undefined) fields.set(`ReleaseSteps[${index + 1}].Image`, image);
  }
  return fields;
}

function formatNumber(path: string, value: number): string {
  return durationField.test(path) ? formatGoDuration(value) : String(value);
}

function formatPort({ Name, PublishedPort, TargetPort, Protocol, PublishMode }: Fields): string {
  const details = [PublishMode, Name].filter(Boolean).join(", ");
  return `${PublishedPort ?? "*"}:${TargetPort}/${Protocol} (${details})`;
}

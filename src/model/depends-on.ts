/** Dependencies of services, that their tasks wait for before they start: a label, because docker's command drops `depends_on` of a stack file. */

import { failure } from "../lib/errors.ts";
import { labelText, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";

export const dependsOnLabel: string = shoalLabels.dependsOn.key;
const stackLabel = "com.docker.stack.namespace";

export interface Dependency {
  /** As the user wrote it. */
  readonly name: string;
  /** The services that it can mean, in lower case, the first that is there: one of the same stack comes before others. */
  readonly serviceNames: readonly string[];
  /**
   * `running`: one of its tasks runs, and is healthy if it has a health check.
   * `started`: the same, or the service has finished or has no task to run.
   * `completed`: all of its tasks exited with code 0.
   */
  readonly condition: "started" | "running" | "completed";
}

/** The words for each condition, those of stack files among them. */
const conditions: ReadonlyMap<string, Dependency["condition"]> = new Map([
  ["", "started"],
  ["running", "running"],
  ["started", "started"],
  ["healthy", "running"],
  ["service_started", "started"],
  ["service_healthy", "running"],
  ["completed", "completed"],
  ["service_completed_successfully", "completed"],
]);

/** The services that the label names, as `db, migrate:completed`. What validateDependsOn refuses is left out: labels of earlier releases were free. */
export function dependenciesOf(labels: Labels): readonly Dependency[] {
  const stack = labels[stackLabel] ?? "";
  return entriesOf(labels).flatMap((entry) => {
    const { name, condition } = partsOf(entry);
    if (name === "" || condition === undefined) return [];
    const names = stack === "" ? [name] : [`${stack}_${name}`, name];
    return [{ name, condition, serviceNames: names.map((one) => one.toLowerCase()) }];
  });
}

/** Throws ShoalError("invalid") on an entry that names no service or no condition. */
export function validateDependsOn(labels: Labels): void {
  for (const entry of entriesOf(labels)) {
    const { name, condition } = partsOf(entry);
    if (name !== "" && condition !== undefined) continue;
    throw failure(
      "invalid",
      `label ${dependsOnLabel}: "${entry}" is no service with a condition (NAME, NAME:healthy or NAME:completed)`,
    );
  }
}

function entriesOf(labels: Labels): readonly string[] {
  return (labelText(shoalLabels.dependsOn, labels) ?? "")
    .split(/[\s,]+/)
    .filter((entry) => entry !== "");
}

function partsOf(entry: string): {
  readonly name: string;
  readonly condition: Dependency["condition"] | undefined;
} {
  const [name = "", word = ""] = entry.split(/:(.*)/s);
  return { name, condition: conditions.get(word) };
}

/** The services that wait for each other in a circle, from `spec` to itself; null: there is no circle. `find` knows the others. */
export function dependencyCircle(
  spec: Pick<ServiceSpec, "name" | "labels">,
  find: (serviceName: string) => Pick<ServiceSpec, "name" | "labels"> | undefined,
): readonly string[] | null {
  const seen = new Set<string>();
  const target = spec.name.toLowerCase();
  const search = (from: Pick<ServiceSpec, "name" | "labels">): readonly string[] | null => {
    for (const { serviceNames } of dependenciesOf(from.labels)) {
      const name = serviceNames.find((one) => one === target || find(one) !== undefined);
      if (name === target) return [from.name, spec.name];
      const next = name === undefined ? undefined : find(name);
      if (name === undefined || next === undefined || seen.has(name)) continue;
      seen.add(name);
      const rest = search(next);
      if (rest !== null) return [from.name, ...rest];
    }
    return null;
  };
  return search(spec);
}

/**
 * Service dependencies, which a service's tasks wait for before they start. They are declared in a
 * label because the Docker CLI drops `depends_on` from stack files.
 */

import { failure } from "../lib/errors.ts";
import { labelText, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";

export const dependsOnLabel: string = shoalLabels.dependsOn.key;
const stackLabel = "com.docker.stack.namespace";

export interface Dependency {
  /** The name as written in the label. */
  readonly name: string;
  /**
   * The candidate service names, in lower case. The first that exists is used, and a service in the
   * same stack has priority.
   */
  readonly serviceNames: readonly string[];
  /**
   * - `running`: at least one task is running, and is healthy if it has a health check. A
   *   service that was healthy and has then exited with code 0 counts too.
   * - `started`: like `running`, but also met if the service has finished or has no task to run.
   * - `completed`: all tasks exited with code 0.
   */
  readonly condition: "started" | "running" | "completed";
}

/** Maps each accepted keyword, including those of stack files, to its condition. */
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

/**
 * Parses a label value such as `db, migrate:completed`. Invalid entries are skipped, because
 * earlier releases did not validate the label.
 */
export function parseDependencies(labels: Labels): readonly Dependency[] {
  return splitEntries(labels).flatMap((entry) => {
    const { name, condition } = parseEntry(entry);
    if (name === "" || condition === undefined) return [];
    return [{ name, condition, serviceNames: listCandidateNames(name, labels) }];
  });
}

/** Returns the services that `name` can mean in a label of a service with these labels, in order of priority. */
export function listCandidateNames(name: string, labels: Labels): readonly string[] {
  const stack = labels[stackLabel] ?? "";
  const names = stack === "" ? [name] : [`${stack}_${name}`, name];
  return names.map((candidate) => candidate.toLowerCase());
}

/** Throws ShoalError("invalid") if an entry has no service name or has an unknown condition. */
export function validateDependsOn(labels: Labels): void {
  for (const entry of splitEntries(labels)) {
    const { name, condition } = parseEntry(entry);
    if (name !== "" && condition !== undefined) continue;
    throw failure(
      "invalid",
      `label ${dependsOnLabel}: "${entry}" is not a valid dependency (expected NAME, NAME:healthy or NAME:completed)`,
    );
  }
}

function splitEntries(labels: Labels): readonly string[] {
  return (labelText(shoalLabels.dependsOn, labels) ?? "")
    .split(/[\s,]+/)
    .filter((entry) => entry !== "");
}

function parseEntry(entry: string): {
  readonly name: string;
  readonly condition: Dependency["condition"] | undefined;
} {
  const [name = "", keyword = ""] = entry.split(/:(.*)/s);
  return { name, condition: conditions.get(keyword) };
}

/**
 * Orders specs so that each follows those that it depends on. A service that is written first would
 * otherwise take the earlier run of a job for the one that it must wait for.
 */
export function sortByDependencies<S extends Pick<ServiceSpec, "name" | "labels">>(
  specs: readonly S[],
): readonly S[] {
  const byName = new Map(specs.map((spec) => [spec.name.toLowerCase(), spec]));
  const [seen, sorted] = [new Set<S>(), new Set<S>()];
  const pending = specs.toReversed();
  for (let spec = pending.pop(); spec !== undefined; spec = pending.pop()) {
    if (seen.has(spec)) {
      sorted.add(spec);
      continue;
    }
    seen.add(spec);
    pending.push(spec);
    for (const { serviceNames } of parseDependencies(spec.labels).toReversed()) {
      const [dependency] = serviceNames.flatMap((name) => byName.get(name) ?? []);
      if (dependency !== undefined && !seen.has(dependency)) pending.push(dependency);
    }
  }
  return [...sorted];
}

/**
 * Returns the names in a dependency cycle from `spec` back to itself, or null if there is none.
 * `find` looks up other services.
 */
export function findDependencyCycle(
  spec: Pick<ServiceSpec, "name" | "labels">,
  find: (serviceName: string) => Pick<ServiceSpec, "name" | "labels"> | undefined,
): readonly string[] | null {
  const target = spec.name.toLowerCase();
  const seen = new Set<string>();
  // The search keeps its own stack, because a chain of services can be deeper than the call stack.
  const enter = ({ name, labels }: typeof spec) => ({
    name,
    remaining: parseDependencies(labels).values(),
  });
  const path = [enter(spec)];
  for (let current = path.at(-1); current !== undefined; current = path.at(-1)) {
    const { done, value: dependency } = current.remaining.next();
    if (done === true) {
      path.pop();
      continue;
    }
    const name = dependency.serviceNames.find(
      (candidate) => candidate === target || find(candidate) !== undefined,
    );
    if (name === target) return [...path.map((step) => step.name), spec.name];
    const next = name === undefined ? undefined : find(name);
    if (name === undefined || next === undefined || seen.has(name)) continue;
    seen.add(name);
    path.push(enter(next));
  }
  return null;
}

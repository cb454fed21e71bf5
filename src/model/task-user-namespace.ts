/**
 * Derives the user namespace of a task from the labels of its service. The managers record a default
 * or a requirement in a label when they write the spec, so it is part of the service's version.
 */

import { getStack } from "../features/access/model/user.ts";
import { boolean } from "./label-parsers.ts";
import type { Node } from "./node.ts";
import type { Labels } from "./stored.ts";
import type { Task } from "./task.ts";
import { isBefore } from "./task-state.ts";
import {
  stackOwner,
  type UserNamespaceRequest,
  type UserNamespaceSupport,
} from "./user-namespace.ts";

export const userNamespaceKey = "shoal.userns";
export const userNamespaceSourceKey = "shoal.userns.source";
/** The start of the lines in `docker info` that `shoal swarm update` repeats. */
export const userNamespaceWarningPrefix = "WARNING: shoal.userns: ";

/** Why a service without the label `shoal.userns` has a user namespace. */
export const userNamespaceSources = ["required", "default", "expiry"] as const;
export type UserNamespaceSource = (typeof userNamespaceSources)[number];

/** With `preferred`, a node that cannot create the namespace runs the task without it. */
export type UserNamespaceMode = "on" | "preferred" | "off" | "unset";

/** What a task's node must be able to map: ordinary mounts, or also volumes of the type tmpfs. */
export type MappingNeed = "mounts" | "tmpfs";

export function readUserNamespaceSource(labels: Labels): UserNamespaceSource | null {
  return userNamespaceSources.find((source) => source === labels[userNamespaceSourceKey]) ?? null;
}

export function readUserNamespaceMode(labels: Labels): UserNamespaceMode {
  const isOn = boolean.parse(labels[userNamespaceKey] ?? "");
  if (isOn !== undefined) return isOn ? "on" : "off";
  const source = readUserNamespaceSource(labels);
  if (source === null) return "unset";
  return source === "expiry" ? "preferred" : "on";
}

export function hasUserNamespace(labels: Labels): boolean {
  return ["on", "preferred"].includes(readUserNamespaceMode(labels));
}

/** Completes the sentence "it has a user namespace, because ...". */
export function describeUserNamespaceSource(source: UserNamespaceSource | null): string {
  return {
    label: "the service has the label shoal.userns=on",
    required: "an admin has required it in this stack",
    default: "an admin has made that the swarm's default",
    expiry: "its stack was created with an end date",
  }[source ?? "label"];
}

export function getMappingNeed({ container }: Task["spec"]): MappingNeed {
  const hasTmpfs = container.mounts.some(
    ({ volume }) => volume?.driver?.options["type"] === "tmpfs",
  );
  return hasTmpfs ? "tmpfs" : "mounts";
}

/** Returns why a node cannot meet the need, or null. An earlier release reports no support. */
export function findMappingProblem(
  need: MappingNeed,
  support: UserNamespaceSupport | undefined,
): string | null {
  if (support === undefined) return "the node runs an earlier release, and needs an upgrade";
  if (support.problem !== null || need !== "tmpfs" || support.mapsTmpfs) return support.problem;
  return "a volume of the type tmpfs needs Linux 6.3 or later";
}

/**
 * Only the managers let a task fall back, so a node that has lost its support fails to start it.
 * The owner comes from the service's stack label, which only admins can choose freely.
 */
export function userNamespaceOfTask({
  serviceName,
  serviceLabels,
  hostIdsReason,
}: Pick<Task, "serviceName" | "serviceLabels" | "hostIdsReason">):
  | UserNamespaceRequest
  | undefined {
  const mode = readUserNamespaceMode(serviceLabels);
  if (mode === "off") return { kind: "host" };
  if (mode === "unset" || (mode === "preferred" && hostIdsReason !== undefined)) return undefined;
  const stack = getStack(serviceLabels);
  return { kind: "private", owner: stack ? stackOwner(stack) : `service:${serviceName}` };
}

/** Returns null unless the task must have a user namespace. */
export function findMandatoryNeed(labels: Labels, spec: Task["spec"]): MappingNeed | null {
  return readUserNamespaceMode(labels) === "on" ? getMappingNeed(spec) : null;
}

/** Returns why a node cannot give a task the user namespace that it must have, or null. */
export function findNodeProblem(need: MappingNeed | null, { description }: Node): string | null {
  return need && findMappingProblem(need, description?.userNamespaces);
}

/** Returns true if the task has not started, and must not start on a release that ignores its labels. */
export function awaitsUserNamespace(task: Task): boolean {
  return isBefore(task.status.state, "running") && userNamespaceOfTask(task)?.kind === "private";
}

export function withUserNamespaceSource<T extends { readonly labels: Labels }>(
  spec: T,
  source: UserNamespaceSource | null,
): T {
  const { [userNamespaceSourceKey]: current = null, ...labels } = spec.labels;
  if (current === source) return spec;
  return { ...spec, labels: { ...labels, ...(source && { [userNamespaceSourceKey]: source }) } };
}

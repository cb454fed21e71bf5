/**
 * Determines whether a task still matches its service's spec (swarmkit
 * manager/orchestrator/task.go).
 */

import { isDeepEqual } from "../../lib/deep-equal.ts";
import { publishesIngress } from "../../model/endpoint.ts";
import { replacingValues } from "../../model/label-effects.ts";
import type { Node } from "../../model/node.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { Mount, Placement, Task, TaskSpec } from "../../model/task.ts";
import { readUserNamespaceMode } from "../../model/task-user-namespace.ts";
import { isManagedLabel } from "../../model/volume-declarations.ts";
import { hashValue } from "../../store/digest.ts";
import type { View } from "../../store/types.ts";
import { meetsConstraints } from "./constraints.ts";
import { ingressNetwork } from "./ingress.ts";

/**
 * Returns whether `task` is dirty, which means that it must be replaced to match its service. A
 * task with the same spec version or an equal task spec is not dirty. A placement change alone does
 * not replace a task whose node meets the new constraints. The service's replicas, labels and
 * update settings do not affect tasks, except for the labels that are marked `replaces-task`.
 * Port changes matter only in host mode, or if the task must join or leave the ingress network.
 */
export function isDirty(task: Task, service: Service, view: View): boolean {
  if (task.specVersion === service.specVersion) return false;
  if (!isDeepEqual(replacingValues(task.serviceLabels), replacingValues(service.spec.labels))) {
    return true;
  }
  const desiredSpec = service.spec.task;
  if (!matchesPorts(task, service.spec, view) || switchesRemap(task, service.spec, view))
    return true;
  switch (cachedDifference(task.spec, desiredSpec)) {
    case "none":
      return false;
    case "placement": {
      const node = task.nodeId === null ? undefined : view.table("nodes").get(task.nodeId);
      return node === undefined || !canStayOn(node, desiredSpec);
    }
    case "more":
      return true;
  }
}

/** Returns whether two specs run the same tasks on the same nodes. */
export function isSameTaskSpec(a: TaskSpec, b: TaskSpec): boolean {
  return cachedDifference(a, b) === "none";
}

/** Returns the same text for specs that are the same by `isSameTaskSpec`. */
export function hashTaskSpec(spec: TaskSpec): string {
  const hash =
    hashCache.get(spec) ?? hashValue([toComparableSpec(spec), normalizedPlacement(spec)]);
  hashCache.set(spec, hash);
  return hash;
}

/** Returns whether the task can serve the ports of `spec` without being replaced. */
function matchesPorts(task: Task, spec: ServiceSpec, view: View): boolean {
  const hostPorts = spec.ports.filter((port) => port.mode === "host");
  if (!isDeepEqual(task.hostPorts, hostPorts)) return false;
  // The task has no addresses yet. They will be allocated for the ports that are current then.
  if (task.status.state === "new") return true;
  const ingress = ingressNetwork(view);
  const isOnIngress = task.attachments.some(({ networkId }) => networkId === ingress?.id);
  return isOnIngress === publishesIngress(spec);
}

/** Adding or removing `shoal.userns=off` changes nothing on a node without `userns-remap`. */
function switchesRemap({ serviceLabels, nodeId }: Task, spec: ServiceSpec, view: View): boolean {
  if (readUserNamespaceMode(serviceLabels) === readUserNamespaceMode(spec.labels)) return false;
  const node = view.table("nodes").get(nodeId ?? "");
  return node === undefined || node.description?.userNamespaces?.isRemapped === true;
}

function canStayOn(node: Node, desiredSpec: TaskSpec): boolean {
  return meetsConstraints(desiredSpec.placement, node);
}

type Difference = "none" | "placement" | "more";
/** Specs are immutable, so each comparison is cached. */
const comparisonCache = new WeakMap<TaskSpec, WeakMap<TaskSpec, Difference>>();
const hashCache = new WeakMap<TaskSpec, string>();

function cachedDifference(actualSpec: TaskSpec, desiredSpec: TaskSpec): Difference {
  const byActual = comparisonCache.get(desiredSpec) ?? new WeakMap<TaskSpec, Difference>();
  comparisonCache.set(desiredSpec, byActual);
  const cached = byActual.get(actualSpec);
  if (cached !== undefined) return cached;
  const difference = compare(actualSpec, desiredSpec);
  byActual.set(actualSpec, difference);
  return difference;
}

function compare(actualSpec: TaskSpec, desiredSpec: TaskSpec): Difference {
  if (!isDeepEqual(toComparableSpec(actualSpec), toComparableSpec(desiredSpec))) return "more";
  return isDeepEqual(normalizedPlacement(actualSpec), normalizedPlacement(desiredSpec))
    ? "none"
    : "placement";
}

/**
 * Returns the spec without the fields that do not require a new task. Credentials only matter for
 * the next pull. Isolation can only be the default, which clients may send back explicitly.
 */
function toComparableSpec({ placement: _placement, container, ...rest }: TaskSpec): object {
  const [secrets, configs] = [container.secrets, container.configs].map((references) =>
    // A renewed secret or config is renamed but keeps its ID, so ignore the name.
    references.map(({ id, file }) => ({ id, file })),
  );
  const mounts = container.mounts.map(withoutManagedLabels);
  return {
    ...rest,
    container: { ...container, mounts, secrets, configs, registryAuth: null, isolation: null },
  };
}

/** The managers apply the labels of a managed volume, so changing them does not need a new container. */
function withoutManagedLabels(mount: Mount): Mount {
  if (mount.volume === null) return mount;
  const labels = Object.entries(mount.volume.labels).filter(([key]) => !isManagedLabel(key));
  const { noCopy, subpath, driver } = mount.volume;
  const hasOptions = labels.length > 0 || noCopy || subpath !== "" || driver !== null;
  const volume = hasOptions ? { ...mount.volume, labels: Object.fromEntries(labels) } : null;
  return { ...mount, volume };
}

/** Returns the placement, treating a missing one as empty. */
function normalizedPlacement({ placement }: TaskSpec): Placement {
  return placement ?? { constraints: [], spreadOver: [], maxReplicas: 0, platforms: [] };
}

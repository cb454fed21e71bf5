/** Whether a task still is what its service wants (swarmkit manager/orchestrator/task.go). */
import { publishesIngress } from "../../model/endpoint.ts";
import type { Node } from "../../model/node.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { Placement, Task, TaskSpec } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import { ingressNetwork } from "../ingress.ts";
import { meetsConstraints } from "./constraints.ts";

/**
 * Whether `task` must be replaced to be what `service` wants. Made from the same version of the spec, or from one that
 * says the same: clean. A changed placement alone does not move a task whose node meets the new constraints. Replicas,
 * labels and update settings of the service are no part of a task. Ports are where the task itself must be another one:
 * in host mode, and when it has to come to the ingress network or leave it.
 */
export function isDirty(task: Task, service: Service, view: View): boolean {
  if (task.specVersion === service.specVersion) return false;
  const wanted = service.spec.task;
  if (!isReachable(task, service.spec, view)) return true;
  switch (differenceOf(task.spec, wanted)) {
    case "none":
      return false;
    case "placement": {
      const node = task.nodeId === null ? undefined : view.table("nodes").get(task.nodeId);
      return node === undefined || !staysOn(node, wanted);
    }
    case "more":
      return true;
  }
}

/** Whether the ports of `spec` can lead to the task as it is. */
function isReachable(task: Task, spec: ServiceSpec, view: View): boolean {
  const hostPorts = spec.ports.filter((port) => port.mode === "host");
  if (!isSame(task.hostPorts, hostPorts)) return false;
  // Its addresses are still to be given, by the ports of that time.
  if (task.status.state === "new") return true;
  const ingress = ingressNetwork(view);
  const isThere = task.attachments.some(({ networkId }) => networkId === ingress?.id);
  return isThere === publishesIngress(spec);
}

function staysOn(node: Node, wanted: TaskSpec): boolean {
  return meetsConstraints(wanted.placement, node);
}

type Difference = "none" | "placement" | "more";
/** Specs never change, so each pair is compared once. */
const compared = new WeakMap<TaskSpec, WeakMap<TaskSpec, Difference>>();

function differenceOf(have: TaskSpec, wanted: TaskSpec): Difference {
  const known = compared.get(wanted) ?? new WeakMap<TaskSpec, Difference>();
  compared.set(wanted, known);
  const found = known.get(have);
  if (found !== undefined) return found;
  const difference = compare(have, wanted);
  known.set(have, difference);
  return difference;
}

function compare(have: TaskSpec, wanted: TaskSpec): Difference {
  if (!isSame(comparable(have), comparable(wanted))) return "more";
  return isSame(placementOf(have), placementOf(wanted)) ? "none" : "placement";
}

/**
 * Credentials matter to the next pull only: a container that runs has its image. Isolation can only be the default one,
 * which clients read and send back where none was asked for.
 */
function comparable({ placement: _placement, container, ...rest }: TaskSpec): object {
  const [secrets, configs] = [container.secrets, container.configs].map((references) =>
    // Content that was replaced has another name, and the same id.
    references.map(({ id, file }) => ({ id, file })),
  );
  return {
    ...rest,
    container: { ...container, secrets, configs, registryAuth: null, isolation: null },
  };
}

/** Normalizes placement: none and an empty one are equal. */
function placementOf({ placement }: TaskSpec): Placement {
  return placement ?? { constraints: [], spreadOver: [], maxReplicas: 0, platforms: [] };
}

/** Deep equality of plain values; an undefined field equals an absent one. */
export function isSame(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((item, index) => isSame(item, b[index]));
  }
  const left = a as Record<string, unknown>;
  const right = b as Record<string, unknown>;
  for (const key of Object.keys(left)) if (!isSame(left[key], right[key])) return false;
  for (const key of Object.keys(right)) {
    if (right[key] !== undefined && left[key] === undefined) return false;
  }
  return true;
}

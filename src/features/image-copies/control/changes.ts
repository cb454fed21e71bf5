/** Decides which changes of the rows can affect the copies of images. */

import { eachInSteps, type Steps } from "../../../lib/steps.ts";
import { listImages } from "../../../model/image-mounts.ts";
import type { Node } from "../../../model/node.ts";
import { isBlocked } from "../../../model/node-conditions.ts";
import type { Service } from "../../../model/service.ts";
import { listServiceImages } from "../../../model/service-images.ts";
import type { Task } from "../../../model/task.ts";
import type { Change, View } from "../../../store/types.ts";
import { canSurvey, hasLowDisk, listCandidates } from "./plan.ts";

export interface Effect {
  /** What has changed: the needed images, a node, the images of a task's node, or a record. */
  readonly kind: "needs" | "nodes" | "task" | "record";
  /** The images that the nodes must be asked about again. */
  readonly references: readonly string[];
}

export function readChange({ table, before, after }: Change): Effect | null {
  switch (table) {
    case "services": {
      if (describeService(before) === describeService(after)) return null;
      // A tag may name another image in each deployment.
      const isDeployed = after !== null && before?.specVersion !== after.specVersion;
      return { kind: "needs", references: isDeployed ? listServiceImages(after.spec) : [] };
    }
    case "serviceRevisions":
    case "stackRevisions":
      return { kind: "needs", references: [] };
    case "nodes":
      return describeNode(before) === describeNode(after)
        ? null
        : { kind: "nodes", references: [] };
    case "tasks":
      return after !== null && hasImages(after) && !hasImages(before)
        ? { kind: "task", references: listImages(after.spec.container) }
        : null;
    case "imageCopies": {
      if (before === null || after === null) return null;
      const hasReturned = before.nodeIds.length === 0 && after.nodeIds.length > 0;
      return hasReturned || before.nodeIds.some((id) => !after.nodeIds.includes(id))
        ? { kind: "record", references: [after.id] }
        : null;
    }
    default:
      return null;
  }
}

/** Returns a text that changes with the state of any node that has a copy or may get one. */
export function* describeNodes(view: View): Steps<string> {
  const candidates = listCandidates(view);
  const recorded = new Set<string>();
  yield* eachInSteps(view.table("imageCopies").all(), ({ nodeIds }) => {
    for (const id of nodeIds) recorded.add(id);
  });
  // A first copy on a healthy node is no change.
  const troubled = [...recorded].sort().flatMap((id) => {
    const node = view.table("nodes").get(id);
    return node !== undefined && canSurvey(node) ? [] : [`${id} ${node?.state ?? "removed"}`];
  });
  return [...candidates.map((node) => `${node.id} ${describeNode(node)}`), ...troubled].join();
}

function describeService(service: Service | null): string {
  if (service === null) return "";
  return [service.specVersion, service.updateStatus?.state, !!service.canary?.stableSpec].join();
}

function describeNode(node: Node | null): string {
  if (node === null) return "";
  const { state, manager } = node;
  return [state, manager !== null, canSurvey(node), hasLowDisk(node), isBlocked(node)].join();
}

function hasImages(task: Task | null): boolean {
  return task?.runningAt != null || (task?.oneOff !== undefined && task.status.state === "ready");
}

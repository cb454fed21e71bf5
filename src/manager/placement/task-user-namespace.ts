/** Records and explains whether a task has a user namespace on its node. */

import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import {
  describeUserNamespaceSource,
  findNodeProblem,
  getMappingNeed,
  hasUserNamespace,
  readUserNamespaceMode,
  readUserNamespaceSource,
  userNamespaceOfTask,
} from "../../model/task-user-namespace.ts";
import type { View } from "../../store/types.ts";
import { getTaskLabels } from "../common/lookup.ts";
import { findUnappliedPolicy } from "../common/user-namespace-policy.ts";
import { describeLapsed, describeUnapplied } from "../user-namespace-warnings.ts";

/** Returns why a task that only prefers a user namespace gets none on the node, or null. */
export function findFallbackReason(view: View, task: Task, nodeId: string): string | null {
  if (readUserNamespaceMode(task.serviceLabels) !== "preferred") return null;
  const node = view.table("nodes").get(nodeId);
  return node === undefined ? null : findNodeProblem(getMappingNeed(task.spec), node);
}

/** Returns clauses for `shoal service explain`, or none if no setting concerns the task's IDs. */
export function explainUserNamespace(view: View, task: Task): string[] {
  if (isTerminal(task.status.state)) {
    const wasMapped = userNamespaceOfTask(task)?.kind === "private";
    const hasBinds = task.spec.container.mounts.some(({ kind }) => kind === "bind");
    // A program may also exit with 0 after a denied write.
    const { state } = task.status;
    if (!wasMapped || (state !== "failed" && !(state === "complete" && hasBinds))) return [];
    return [
      `it had a user namespace${hasBinds ? ", in which it owns no file of its bind mounts" : ""}`,
    ];
  }
  const labels = getTaskLabels(view, task);
  const policy = findUnappliedPolicy(view, labels);
  const service = view.table("services").get(task.serviceId);
  const advice =
    service === undefined
      ? []
      : (policy === null ? describeLapsed : describeUnapplied)(view, service.spec);
  if (hasUserNamespace(task.serviceLabels)) {
    const fallback = task.hostIdsReason ?? null;
    const verb = task.status.state === "running" ? "has" : "asks for";
    return [
      fallback === null
        ? `it ${verb} a user namespace, because ${describeUserNamespaceSource(readUserNamespaceSource(task.serviceLabels))}`
        : `it has the host's IDs, because its node could not create a user namespace (${fallback})`,
      ...advice,
    ];
  }
  if (hasUserNamespace(labels)) return ["it has no user namespace until the update replaces it"];
  if (readUserNamespaceMode(labels) === "off") {
    const remark = policy === null ? "" : ", although an admin requires a user namespace now";
    return [`it has the host's IDs, because the service has the label shoal.userns=off${remark}`];
  }
  if (view.table("nodes").get(task.nodeId ?? "")?.description?.userNamespaces?.isRemapped) {
    return ["it has no user namespace of its own, but its node uses userns-remap", ...advice];
  }
  return policy === null ? [] : ["it has the host's IDs", ...advice];
}

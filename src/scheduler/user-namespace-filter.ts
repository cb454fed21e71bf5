/** The filter that keeps a task off the nodes that cannot create its user namespace. */
import { findNodeProblem } from "../model/task-user-namespace.ts";
import type { Candidate } from "./candidate.ts";
import type { TaskRequirements } from "./task-requirements.ts";

export const userNamespaceFilter = {
  name: "user namespace",
  admits: ({ mappingNeed }: TaskRequirements, { node }: Candidate): boolean =>
    findNodeProblem(mappingNeed, node) === null,
  explain: (nodeCount: number, { mappingNeed }: TaskRequirements): string =>
    `user namespaces${mappingNeed === "tmpfs" ? " with tmpfs volumes" : ""} not supported on ${nodeCount} ${nodeCount === 1 ? "node" : "nodes"}`,
  rejectionReason: ({ mappingNeed }: TaskRequirements, { node }: Candidate): string =>
    `it cannot create the task's user namespace: ${findNodeProblem(mappingNeed, node)}`,
};

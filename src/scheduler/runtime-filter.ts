/** The filter that keeps a task off the nodes that lack its OCI runtime. */
import { isBuiltInRuntime } from "../model/runtimes.ts";
import type { Candidate } from "./candidate.ts";
import type { TaskRequirements } from "./task-requirements.ts";

export const runtimeFilter = {
  name: "runtime",
  admits: ({ runtime }: TaskRequirements, { node }: Candidate): boolean =>
    runtime === null ||
    isBuiltInRuntime(runtime) ||
    (node.description?.runtimes ?? []).includes(runtime),
  explain: (nodeCount: number, { runtime }: TaskRequirements): string =>
    `missing runtime ${runtime} on ${nodeCount} ${nodeCount === 1 ? "node" : "nodes"}`,
  rejectionReason: ({ runtime }: TaskRequirements): string =>
    `it does not have the runtime ${runtime}; install it there, add it to "runtimes" in daemon.json and restart the daemon, or read the warnings of "shoal info" there`,
};

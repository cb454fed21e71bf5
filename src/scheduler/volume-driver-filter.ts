/** The filter that keeps a task off the nodes that lack one of its volume plugins. */
import { featureLevels, hasLevel } from "../model/feature-level.ts";
import type { Node } from "../model/node.ts";
import { matchesDriver } from "../model/volume-driver.ts";
import type { Candidate } from "./candidate.ts";
import type { TaskRequirements } from "./task-requirements.ts";

export const volumeDriverFilter = {
  name: "volume plugin",
  admits: ({ volumeDrivers }: TaskRequirements, { node }: Candidate): boolean =>
    volumeDrivers.every((driver) => findProblem(driver, node) === null),
  explain: (nodeCount: number, { volumeDrivers }: TaskRequirements): string =>
    `missing plugin on ${nodeCount} ${nodeCount === 1 ? "node" : "nodes"}: the task needs volume plugin ${volumeDrivers.join(", ")}`,
  rejectionReason: ({ volumeDrivers }: TaskRequirements, { node }: Candidate): string =>
    volumeDrivers.flatMap((driver) => findProblem(driver, node) ?? []).join("; "),
};

function findProblem(driver: string, node: Node): string | null {
  if (!hasLevel(node, featureLevels.storage)) {
    return `volume plugin ${driver} is not available, because the node runs an earlier release`;
  }
  const status = node.description?.volumeDrivers?.find(({ name }) => matchesDriver(name, driver));
  if (status === undefined) return `volume plugin ${driver} is not installed`;
  return status.problem === undefined ? null : `volume plugin ${driver} ${status.problem}`;
}

/** The filter that keeps a task off the nodes that cannot give it the CDI devices that it reserves. */
import { claimDevices } from "../model/device-reservations.ts";
import type { Candidate } from "./candidate.ts";
import type { TaskRequirements } from "./task-requirements.ts";

export const deviceFilter = {
  name: "devices",
  admits: (requirements: TaskRequirements, candidate: Candidate): boolean =>
    requirements.devices.length === 0 || findProblem(requirements, candidate) === null,
  explain: (nodeCount: number): string =>
    `insufficient devices on ${nodeCount} ${nodeCount === 1 ? "node" : "nodes"}`,
  rejectionReason: (requirements: TaskRequirements, candidate: Candidate): string =>
    findProblem(requirements, candidate) ?? "",
};

function findProblem({ devices }: TaskRequirements, { node, freeDevices }: Candidate) {
  return claimDevices(devices, node.description?.devices ?? [], freeDevices).problem;
}

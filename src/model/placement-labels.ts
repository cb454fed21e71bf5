/** Labels of a service that say how its tasks are placed and moved; docker's command carries them along. */
import { failure } from "../lib/errors.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";

/** `start-first`: a drained node keeps each task until its replacement runs. Without it the update order says. */
const drainLabel = "shoal.drain";
/** `auto`: tasks move to a node that joined or came back. Also a label of the cluster, for all its services. */
export const rebalanceLabel = "shoal.rebalance";

/** `true`: each slot stays on the node where it first ran, for what its volumes hold. */
const stickyLabel = "shoal.sticky";

/** `spread`: to the node with the fewest tasks. `binpack`: to the fullest that has room, so that others stay empty. */
const strategyLabel = "shoal.placement";
/** Names of services, with commas: a task goes only where a task of each of them is. */
const affinityLabel = "shoal.affinity";
/** Names of services, with commas: no task goes where a task of one of them is, nor theirs to it. */
const antiAffinityLabel = "shoal.anti-affinity";

/** Whole number, 0 if left out: where no node has room for a task, those of a lower priority make some. */
const priorityLabel = "shoal.priority";
const priorityMax = 1_000;

const words: ReadonlyMap<string, readonly string[]> = new Map([
  [drainLabel, ["start-first", "stop-first"]],
  [rebalanceLabel, ["auto", "off"]],
  [strategyLabel, ["spread", "binpack"]],
  [stickyLabel, ["true", "false"]],
]);

/** Throws ShoalError("invalid") on the first of these labels that has another value than it may have. */
export function checkPlacementLabels(labels: Labels): void {
  for (const [label, allowed] of words) {
    const value = labels[label];
    if (value === undefined || allowed.includes(value)) continue;
    throw failure("invalid", `invalid label ${label}=${value}: it is ${allowed.join(" or ")}`);
  }
  const priority = labels[priorityLabel];
  if (priority !== undefined && priorityIn(priority) === null) {
    throw failure(
      "invalid",
      `invalid label ${priorityLabel}=${priority}: it is a whole number from -${priorityMax} to ${priorityMax}`,
    );
  }
  for (const label of [affinityLabel, antiAffinityLabel]) {
    const value = labels[label];
    if (value === undefined || namesIn(value).every((name) => /^[\w.-]+$/.test(name))) continue;
    throw failure(
      "invalid",
      `invalid label ${label}=${value}: it is names of services with commas between them`,
    );
  }
}

/** The priority of a service with these labels; one that cannot be read, from before it was checked, is none. */
export function priorityOf(labels: Labels): number {
  return priorityIn(labels[priorityLabel] ?? "0") ?? 0;
}

function priorityIn(text: string): number | null {
  const value = Number(text);
  return /^-?\d+$/.test(text) && Math.abs(value) <= priorityMax ? value : null;
}

/** Where a service's tasks may go beside others, and which node is taken first. Names are lower-cased, as services are found by them. */
export interface Company {
  readonly isPacked: boolean;
  readonly near: readonly string[];
  readonly apart: readonly string[];
}
const noCompany: Company = { isPacked: false, near: [], apart: [] };

export function companyOf(labels: Labels): Company {
  const near = labels[affinityLabel];
  const apart = labels[antiAffinityLabel];
  const isPacked = labels[strategyLabel] === "binpack";
  if (near === undefined && apart === undefined && !isPacked) return noCompany;
  return { isPacked, near: namesIn(near ?? ""), apart: namesIn(apart ?? "") };
}

function namesIn(value: string): readonly string[] {
  return value
    .split(",")
    .map((name) => name.trim().toLowerCase())
    .filter((name) => name !== "");
}

export function isSticky({ labels }: Pick<ServiceSpec, "labels">): boolean {
  return labels[stickyLabel] === "true";
}

/** Whether the replacements of tasks on a drained node are to run first. */
export function leavesStartFirst({
  labels,
  update,
}: Pick<ServiceSpec, "labels" | "update">): boolean {
  // There is no other node that a sticky one could start on.
  return !isSticky({ labels }) && (labels[drainLabel] ?? update?.order) === "start-first";
}

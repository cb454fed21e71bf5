/** Finds the task for a container reference, using only the managers' store. */

import { failure } from "../../lib/errors.ts";
import { compareCreation } from "../../model/stored.ts";
import { formatSlot, type Task, taskName } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { indexedContainerDigits } from "../../store/indexes.ts";
import type { View } from "../../store/types.ts";

/**
 * Finds a task by container ID, unique ID prefix, full name or `SERVICE.SLOT`. For a slot, it
 * returns the live task, or else the newest one with a node. Returns null if nothing matches, and throws
 * ShoalError("invalid") if the reference is ambiguous.
 */
export function findTaskByContainer(view: View, reference: string): Task | null {
  const name = reference.replace(/^\//, "");
  const tasks = listCandidates(view, name).filter(({ attached }) => attached === undefined);
  const exact = tasks.find((task) => task.status.containerId === name || taskName(task) === name);
  if (exact !== undefined) return exact;
  const replicas = tasks.filter(({ oneOff }) => oneOff === undefined);
  const inSlot = replicas.filter((task) => `${task.serviceName}.${formatSlot(task)}` === name);
  const successors = inSlot.some(isWanted) ? [] : findSuccessors(view, replicas, name);
  if (successors.length > 0) return currentTask(view, successors, name);
  if (inSlot.length > 0) return currentTask(view, inSlot, name);
  if (!/^[0-9a-f]+$/.test(name)) return null;
  const [firstMatch, secondMatch] = tasks.filter((task) =>
    task.status.containerId?.startsWith(name),
  );
  if (secondMatch !== undefined) {
    throw failure("invalid", `Multiple IDs found with provided prefix: ${name}`);
  }
  return firstMatch ?? null;
}

/** Returns the tasks of the service that `name` begins with, and those whose container ID may match. */
function listCandidates(view: View, name: string): readonly Task[] {
  const tasks = view.table("tasks");
  if (name.includes(".")) return [...tasks.by("service-name", name.slice(0, name.indexOf(".")))];
  const digits = name.length === 1 ? [..."0123456789abcdef"] : [""];
  return digits.flatMap((digit) => [
    ...tasks.by("container", (name + digit).slice(0, indexedContainerDigits)),
  ]);
}

/**
 * A blue-green update leaves the tasks in the slots above the number of replicas. In their order,
 * these stand for the vacant slots below, so that `web.1` works after every update.
 */
function findSuccessors(view: View, tasks: readonly Task[], name: string): readonly Task[] {
  const [, serviceName, number] = /^(.+)\.([1-9]\d*)$/.exec(name) ?? [];
  const own = tasks.filter((task) => task.serviceName === serviceName && isWanted(task));
  const service = own[0] && view.table("services").get(own[0].serviceId);
  // The field is null, and not absent, once the service has had canaries.
  if (service?.canary === undefined || service.spec.mode.kind !== "replicated") return [];
  const { replicas } = service.spec.mode;
  if (Number(number) > replicas) return [];
  const slots = [...new Set(own.map(({ slot }) => slot))].sort((a, b) => a - b);
  const vacantBefore = Number(number) - 1 - slots.filter((slot) => slot < Number(number)).length;
  const successor = slots.filter((slot) => slot > replicas)[vacantBefore];
  return own.filter(({ slot }) => slot === successor);
}

function isWanted({ desired }: Task): boolean {
  return isBefore(desired, "shutdown");
}

/** A task on a node that is down keeps its last reported state, so that state says nothing about it. */
function currentTask(view: View, tasks: readonly Task[], name: string): Task | null {
  const isReachable = ({ nodeId }: Task) => view.table("nodes").get(nodeId ?? "")?.state !== "down";
  const live = tasks.filter(
    (task) =>
      task.status.containerId !== null && !isTerminal(task.status.state) && isReachable(task),
  );
  const wanted = live.filter(isWanted);
  const matches = wanted.length > 0 ? wanted : live;
  if (matches.length > 1) {
    throw failure(
      "invalid",
      `${name} matches several containers; specify one of ${matches.map(taskName).join(", ")}`,
    );
  }
  const placed = tasks.filter(({ nodeId }) => nodeId !== null);
  return matches[0] ?? placed.sort((a, b) => compareCreation(b, a))[0] ?? null;
}

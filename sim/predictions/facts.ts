/**
 * Expresses predictions and outcomes as lists of the same facts. An outcome is read from the tasks
 * of the real swarm, and uses no code of the rehearsal.
 */
import type { LossForecast } from "../../src/backend/nodes.ts";
import type { RebalanceView, TrialView } from "../../src/backend/services.ts";
import type { PlanJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { Service } from "../../src/model/service.ts";
import { formatSlot, type Task } from "../../src/model/task.ts";
import { isBefore, isTerminal } from "../../src/model/task-state.ts";

export type Facts = readonly string[];

/** The swarm before a command, and after it has settled. */
export interface Change {
  readonly before: ReadonlyMap<string, Task>;
  readonly after: ReadonlyMap<string, Task>;
  readonly services: readonly Service[];
}

const isLive = ({ desired }: Task) => !isTerminal(desired);
const isPending = ({ status }: Task) => isBefore(status.state, "assigned");
const slotName = (task: Task) => `${task.serviceName}.${formatSlot(task)}`;
const shortName = (task: Task) => (task.slot > 0 ? slotName(task) : task.serviceName);
const host = (nodeId: string | null) => nodeId?.replace("node-", "") ?? "no node";
const nodeOf = (task: Task | undefined) => host(!task || isPending(task) ? null : task.nodeId);
const withoutIds = (text: string | null) => (text ?? "").replace(/\b[0-9a-z]{25}\b/g, "ID");
const repeat = (fact: string, count: number): string[] => Array(count).fill(fact);

export function createdTasks({ before, after }: Change): readonly Task[] {
  return [...after.values()].filter(({ id }) => !before.has(id));
}

/** Returns the new tasks that are live, or that have completed. */
export function startedTasks(change: Change): readonly Task[] {
  return createdTasks(change).filter((task) => isLive(task) || task.status.state === "complete");
}

export function evictedTasks({ before, after }: Change): readonly Task[] {
  return [...before.values()].filter((task) => isLive(task) && after.get(task.id)?.madeRoomFor);
}

function findSuccessor(change: Change, task: Task): Task | undefined {
  return startedTasks(change).findLast((other) => slotName(other) === slotName(task));
}

function evictionFacts(change: Change, isVisible = (_task: Task) => true): Facts {
  return evictedTasks(change)
    .filter(isVisible)
    .map((task) => `evicts ${slotName(task)} to ${nodeOf(findSuccessor(change, task))}`);
}

function predictedEvictions(warnings: readonly string[]): Facts {
  return warnings.flatMap((warning) => {
    const match = /^task (\S+) would be evicted .* and (?:start again on (\S+)|stay pending)$/.exec(
      warning,
    );
    return match === null ? [] : `evicts ${match[1]} to ${host(match[2] ?? null)}`;
  });
}

export function predictedCreation({ nodes, waiting, warnings }: TrialView): Facts {
  return [
    ...nodes.flatMap(({ name, tasks }) => repeat(`starts on ${name}`, tasks)),
    ...waiting.flatMap(({ reason, tasks }) => repeat(`waits: ${withoutIds(reason)}`, tasks)),
    ...predictedEvictions(warnings),
  ];
}

export function actualCreation(change: Change, name: string): Facts {
  const tasks = startedTasks(change).filter(({ serviceName }) => serviceName === name);
  return [
    ...tasks.map((task) =>
      isPending(task) ? `waits: ${withoutIds(task.status.error)}` : `starts on ${nodeOf(task)}`,
    ),
    ...evictionFacts(change),
  ];
}

const updateEndings: Readonly<Record<string, RegExp>> = {
  undone: /^the update would be rolled back/,
  paused: /^the update would fail/,
  waiting: /^the update would wait/,
};

export function predictedPlan({ Services, Warnings }: PlanJson): Facts {
  const facts = Services.flatMap(({ Name: service, Tasks, Unschedulable, Warnings: warnings }) => {
    const messages = warnings.map(({ Message }) => Message);
    const ending = Object.keys(updateEndings).find((key) =>
      messages.some((text) => updateEndings[key]?.test(text)),
    );
    const reasons = [
      ...Unschedulable.map(({ Reason }) => Reason),
      ...messages.flatMap((text) => /^a new task would wait: (.*)/.exec(text)?.[1] ?? []),
    ];
    const started = Tasks.filter(({ Action }) => Action !== "remove");
    // Two tasks of a slot can have the same successor.
    const startedByName = new Map(started.map((task) => [task.Name, task.NewNode]));
    return [
      ...Tasks.flatMap(({ ID, Name }) => (ID === null ? [] : `stops ${Name} (${ID})`)),
      ...[...startedByName.values()].map((node) => `${service} starts on ${host(node)}`),
      ...(ending === undefined ? [] : [`${service} is ${ending}`]),
      ...(ending === "undone"
        ? []
        : new Set(reasons.map((text) => `${service} waits: ${withoutIds(text)}`))),
    ];
  });
  return [...facts, ...predictedEvictions(Warnings)];
}

/** `written` has the spec version of each service that the command has changed, or null if it removed it. */
export function actualPlan(
  change: Change,
  written: ReadonlyMap<string, number | null>,
  isVisible: (task: Task) => boolean,
): Facts {
  const facts = [...written].flatMap(([name, specVersion]) => {
    const service = change.services.find(({ spec }) => spec.name === name);
    const isOwn = (task: Task) => task.serviceName === name;
    const started = startedTasks(change).filter(isOwn);
    const stopped = [...change.before.values()].filter(
      (task) =>
        isOwn(task) &&
        isLive(task) &&
        (!isLive(change.after.get(task.id) ?? task) || findSuccessor(change, task) !== undefined),
    );
    const ending = service && describeEnding(service, specVersion);
    const reasons = started.filter(isPending).map(({ status }) => withoutIds(status.error));
    return [
      ...stopped.map((task) => `stops ${slotName(task)} (${task.id})`),
      ...started.map((task) => `${name} starts on ${nodeOf(task)}`),
      ...(ending === undefined ? [] : [`${name} is ${ending}`]),
      ...(ending === "undone" ? [] : new Set(reasons.map((text) => `${name} waits: ${text}`))),
    ];
  });
  return [...facts, ...evictionFacts(change, isVisible)];
}

function describeEnding({ updateStatus, specVersion }: Service, writtenVersion: number | null) {
  const state = updateStatus?.state ?? "completed";
  if (specVersion !== writtenVersion) return "undone";
  if (state.endsWith("paused")) return "paused";
  return state.endsWith("completed") ? undefined : "waiting";
}

export function predictedLoss({ tasks }: LossForecast): Facts {
  return tasks.map(
    ({ name, fromNodeId, toNodeId }) => `${name} from ${host(fromNodeId)} to ${host(toNodeId)}`,
  );
}

export function actualLoss(change: Change, nodeId: string): Facts {
  const live = [...change.before.values()].filter(isLive);
  const lost = live.filter((task) => task.nodeId === nodeId);
  // A pending task whose data is on the node is affected too.
  const waiting = live
    .filter((task) => isPending(task) && task.data?.nodeId === nodeId)
    .filter((task) => !lost.some((other) => slotName(other) === slotName(task)));
  return [...new Set([...lost, ...waiting, ...evictedTasks(change)])].map((task) => {
    const isWaiting = waiting.includes(task);
    const successor = [...change.after.values()].findLast(
      (other) =>
        (isWaiting || other.id !== task.id) &&
        slotName(other) === slotName(task) &&
        ((isLive(other) && other.status.state === "running") ||
          (other.status.state === "complete" && !change.before.has(other.id))),
    );
    return `${shortName(task)} from ${host(isWaiting ? nodeId : task.nodeId)} to ${nodeOf(successor)}`;
  });
}

export function predictedMoves({ moves }: RebalanceView): Facts {
  return moves.map(({ taskName, from, to }) => `${taskName} from ${from} to ${to}`);
}

export function actualMoves(change: Change): Facts {
  return createdTasks(change).flatMap((task) => {
    const original = change.after.get(task.replaces ?? "");
    return original
      ? `${slotName(task)} from ${host(original.nodeId)} to ${host(task.nodeId)}`
      : [];
  });
}

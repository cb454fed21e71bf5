/** Formats the plan of a deployment. */
import { describeExpiry } from "../../features/expiry/model/expiry-text.ts";
import { describeChanges, formatChange } from "../../features/stacks/model/change-text.ts";
import type {
  PlanAction,
  PlanJson,
  PlannedTaskJson,
  ServicePlanJson,
} from "../../features/stacks/model/stack-plan.ts";
import { isStalledUpdateText } from "../../model/api-text.ts";
import { escapeLine } from "./escape.ts";

/** The maximum number of tasks that are listed for one service. JSON output has all of them. */
const tasksShownMax = 50;
const nodesShownMax = 5;
const symbols: Readonly<Record<PlanAction, string>> = {
  create: "+",
  update: "~",
  remove: "-",
  none: " ",
};

/** Returns 1 if a task would not fit, 2 if the plan has changes, and 0 otherwise. */
export function planExitCode({ Fits, HasChanges }: PlanJson): number {
  if (!Fits) return 1;
  return HasChanges ? 2 : 0;
}

export function formatPlan(plan: PlanJson, showsToken = true): string {
  const objects = plan.Objects.filter(({ Action }) => Action !== "none").map(
    ({ Kind, Name, Action, Changes }) => {
      const parts = Changes.map((part) => (part === "Data" ? "content" : "labels")).join(" and ");
      return `${symbols[Action]} ${Kind} ${Name}: ${Action === "create" ? "created" : `${parts} changed`}`;
    },
  );
  const details = [
    ...objects,
    ...plan.Services.flatMap(formatService),
    ...formatExpiry(plan),
    ...plan.Warnings.map((warning) => `Warning: ${warning}`),
  ];
  const lines = [
    ...details,
    ...(details.length > 0 ? [""] : []),
    ...summarize(plan),
    ...(plan.Losses ? [`Losses: ${plan.Losses.length} of the warnings above.`] : []),
    ...(showsToken ? [`Token: ${plan.Token}`] : []),
  ];
  return lines.map((line) => `${escapeLine(line)}\n`).join("");
}

function formatExpiry({ ExpiresAt }: PlanJson): string[] {
  if (ExpiresAt === undefined) return [];
  return [`The stack ${ExpiresAt === null ? "no longer expires" : describeExpiry(ExpiresAt)}.`];
}

function formatService(service: ServicePlanJson): string[] {
  const { Name, Action, Tasks, Unschedulable, Warnings } = service;
  if (Action === "none" && Warnings.length === 0) return [];
  const details = [
    ...describeChanges(service).map(formatChange),
    ...(Action === "create" && Tasks.length > 1 ? [summarizeNewTasks(Tasks)] : formatTasks(Tasks)),
    ...Unschedulable.map(
      ({ Tasks, Reason }) => `Error: ${count(Tasks, "task")} would not fit: ${Reason}`,
    ),
    ...Warnings.map(({ Message, IsRoutine }) => `${IsRoutine ? "Note" : "Warning"}: ${Message}`),
  ];
  const heading = `${symbols[Action]} service ${Name}: ${describeAction(service)}`;
  return [heading, ...details.map((line) => `    ${line}`)];
}

function describeAction({ Action, Tasks, Unschedulable, Warnings }: ServicePlanJson): string {
  if (Action === "create") return "created";
  if (Action === "remove") return "removed";
  if (Action === "none") return "unchanged";
  if (Tasks.some((task) => task.Action === "replace")) return "tasks replaced";
  const isHeld = Warnings.some(
    ({ IsStalled, Message }) => IsStalled ?? isStalledUpdateText(Message),
  );
  return Unschedulable.length > 0 || isHeld ? "needs new tasks" : "changed in place";
}

function summarizeNewTasks(tasks: readonly PlannedTaskJson[]): string {
  const nodes = [...new Set(tasks.flatMap(({ NewNode }) => NewNode ?? []))].sort();
  const list = nodes.length > nodesShownMax ? count(nodes.length, "node") : nodes.join(", ");
  return `create ${count(tasks.length, "task")}${list === "" ? "" : ` on ${list}`}`;
}

function formatTasks(tasks: readonly PlannedTaskJson[]): string[] {
  const omitted = tasks.length - tasksShownMax;
  return [
    ...tasks.slice(0, tasksShownMax).map(formatTask),
    ...(omitted > 0 ? [`and ${omitted} more tasks`] : []),
  ];
}

function formatTask({ Action, ID, Name, Node, NewNode }: PlannedTaskJson): string {
  const node = Node ?? NewNode;
  const move = Node !== null && NewNode !== null && Node !== NewNode ? ` -> ${NewNode}` : "";
  return `${Action} task ${Name}${ID === null ? "" : ` (${ID})`}${node === null ? "" : ` on ${node}`}${move}`;
}

function summarize({ Services, HasChanges, Fits }: PlanJson): string[] {
  if (!HasChanges) return ["No changes."];
  const tasks = Services.flatMap(({ Tasks }) => Tasks);
  const tally = (items: readonly { readonly Action: string }[], actions: readonly string[]) =>
    actions
      .map((action) => `${items.filter(({ Action }) => Action === action).length} to ${action}`)
      .join(", ");
  return [
    `Services: ${tally(Services, ["create", "update", "remove"])}.`,
    `Tasks: ${tally(tasks, ["create", "replace", "remove"])}.`,
    ...(Fits ? [] : ["Some tasks would not fit on any node."]),
  ];
}

function count(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

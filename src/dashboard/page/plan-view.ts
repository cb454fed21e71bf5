/** Renders the manager's plan of a change to a stack or a service. */
import { type ComponentChild, h } from "preact";
import { type ChangeText, describeChanges } from "../../features/stacks/model/change-text.ts";
import type {
  ObjectPlanJson,
  PlanJson,
  PlannedTaskJson,
  ServicePlanJson,
} from "../../features/stacks/model/stack-plan.ts";
import { plural } from "./format.ts";
import { richText } from "./rich-text.ts";

/** The maximum number of tasks that are listed for one service. */
const tasksShownMax = 20;
const taskActions = ["create", "replace", "remove"] as const;

export function planView(plan: PlanJson): ComponentChild {
  const isShown = ({ Action, Warnings }: ServicePlanJson) =>
    Action !== "none" || Warnings.length > 0;
  const unchanged = plan.Services.filter((service) => !isShown(service)).map(({ Name }) => Name);
  return h("div", { class: "plan" }, [
    h("p", null, h("b", null, summarize(plan))),
    plan.Objects.filter(({ Action }) => Action !== "none").map(objectHeading),
    plan.Services.filter(isShown).map(serviceSection),
    unchanged.length > 0 && h("p", { class: "why" }, `Unchanged: ${unchanged.join(", ")}`),
    warningList(plan.Warnings),
  ]);
}

export function warningList(warnings: readonly string[]): ComponentChild {
  return warnings.map((warning) => h("p", { class: "warning" }, richText(warning)));
}

export function unschedulableNotice(tasks: number, reason: string): ComponentChild {
  return h("p", { class: "error" }, describeUnschedulable(tasks, reason));
}

function describeUnschedulable(tasks: number, reason: string): string {
  return `${plural(tasks, "task")} would not fit: ${reason}`;
}

/** Returns the warnings of an applied change that its plan has not shown already. */
export function findNewWarnings(
  plan: PlanJson,
  warnings: readonly string[] | null | undefined,
): readonly string[] {
  const messages = plan.Services.flatMap(({ Name, Warnings, Unschedulable }) =>
    [
      ...Warnings.map(({ Message }) => Message),
      ...Unschedulable.map(({ Tasks, Reason }) => describeUnschedulable(Tasks, Reason)),
    ].map((message) => `service ${Name}: ${message}`),
  );
  const shown = [...plan.Warnings, ...messages];
  return (warnings ?? []).filter((warning) => !shown.some((text) => text.includes(warning)));
}

function summarize({ HasChanges, Services }: PlanJson): string {
  if (!HasChanges) return "Nothing changes.";
  const tasks = Services.flatMap(({ Tasks }) => Tasks);
  const counts = taskActions.flatMap((action) => {
    const count = tasks.filter(({ Action }) => Action === action).length;
    return count === 0 ? [] : `${action}s ${plural(count, "task")}`;
  });
  return counts.length === 0 ? "No tasks are replaced." : `This change ${counts.join(", ")}.`;
}

function heading(action: string, subject: string): ComponentChild {
  const severity = action === "remove" ? "problem" : action === "update" ? "notice" : "ok";
  const label = action === "none" ? "unchanged" : action;
  return h("h3", null, [h("span", { class: `state ${severity}` }, label), ` ${subject}`]);
}

function objectHeading({ Kind, Name, Action, Changes }: ObjectPlanJson): ComponentChild {
  const parts = Changes.map((part) => (part === "Data" ? "content" : "labels")).join(" and ");
  return heading(Action, `${Kind} ${Name}${Action === "update" ? `: ${parts}` : ""}`);
}

export function serviceChanges({
  Name,
  Action,
  Changes,
}: Pick<ServicePlanJson, "Name" | "Action" | "Changes">): ComponentChild {
  return [
    heading(Action, `service ${Name}`),
    Changes.length > 0 &&
      h(
        "dl",
        { class: "differences" },
        describeChanges({ Action, Changes }).map((change) =>
          fieldChange(change, Action === "create"),
        ),
      ),
  ];
}

function serviceSection(service: ServicePlanJson): ComponentChild {
  const { Tasks, Unschedulable, Warnings } = service;
  const omitted = Tasks.length - tasksShownMax;
  return h("section", null, [
    serviceChanges(service),
    Tasks.length > 0 &&
      h("ul", null, [
        Tasks.slice(0, tasksShownMax).map((task) => h("li", null, describeTask(task))),
        omitted > 0 && h("li", null, `and ${plural(omitted, "more task")}`),
      ]),
    Unschedulable.map(({ Tasks, Reason }) => unschedulableNotice(Tasks, Reason)),
    warningList(Warnings.map(({ Message }) => Message)),
  ]);
}

function fieldChange(change: ChangeText, isNewService: boolean): ComponentChild {
  return [h("dt", null, change.key), h("dd", null, isNewService ? change.after : compare(change))];
}

function compare({ before, after, isHidden }: ChangeText): ComponentChild {
  if (isHidden) {
    const verb = before === null ? "added" : after === null ? "removed" : "changed";
    return [verb, h("span", { class: "why" }, " (the value is hidden)")];
  }
  return [
    before === null ? "(not set)" : h("del", null, before),
    " → ",
    after === null ? "(not set)" : h("ins", null, after),
  ];
}

function describeTask({ Action, Name, Node, NewNode }: PlannedTaskJson): string {
  const node = Node ?? NewNode;
  const isMoved = Node !== null && NewNode !== null && Node !== NewNode;
  return `${Action} ${Name}${node === null ? "" : ` on ${node}`}${isMoved ? `, moving to ${NewNode}` : ""}`;
}

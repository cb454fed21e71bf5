/** Keeps the plan empty for a file that `docker stack deploy` has deployed, which ignores `depends_on`. */
import type { StackDefinition } from "../../../backend/stacks.ts";
import { dependsOnLabel } from "../../../model/depends-on.ts";
import type { View } from "../../../store/types.ts";
import type { ServicePlanJson } from "../model/stack-plan.ts";
import { listStackRevisions, wasEdited } from "./stack-revisions.ts";

const Message = `docker stack deploy has ignored depends_on; shoal stack deploy applies it with the label ${dependsOnLabel}, and replaces no task`;

/** Reports it as a warning, and not as a change, if a service only gains the label for its `depends_on`. */
export function withoutImpliedChange(
  plan: ServicePlanJson,
  view: View,
  { name, servicesWithDependsOn = [] }: StackDefinition,
): ServicePlanJson {
  const { Name, Action, Changes, Tasks, Warnings } = plan;
  const isImplied =
    Action === "update" &&
    Tasks.length === 0 &&
    servicesWithDependsOn.includes(Name) &&
    Changes.length === 1 &&
    Changes.every(({ Field, Old }) => Field === `Labels.${dependsOnLabel}` && Old === null);
  if (!isImplied) return plan;
  // If the services are those of the latest revision, it is the file that has gained the key.
  const latest = listStackRevisions(view, name).at(-1);
  if (latest !== undefined && !wasEdited(view, latest)) return plan;
  return {
    ...plan,
    Action: "none",
    Changes: [],
    Warnings: [...Warnings, { Kind: "other", Message }],
  };
}

/** Keeps the plan empty for a file that `docker stack deploy` has deployed, which ignores `depends_on`. */
import { dependsOnLabel } from "../../model/depends-on.ts";
import type { DesiredStack } from "../files/desired-stack.ts";
import type { PlanJson, ServicePlanJson } from "../model/stack-plan.ts";

/** Returns the services that would only gain the label which stands for their `depends_on`. */
export function findImpliedChanges(
  plan: PlanJson,
  stack: DesiredStack,
): readonly ServicePlanJson[] {
  return plan.Services.filter(
    ({ Name, Action, Changes, Tasks }) =>
      Action === "update" &&
      Tasks.length === 0 &&
      stack.servicesWithDependsOn.includes(Name) &&
      Changes.length === 1 &&
      Changes.every(({ Field, Old }) => Field === `Labels.${dependsOnLabel}` && Old === null),
  );
}

/** Reports the changes of these services as warnings instead. */
export function withoutChanges(plan: PlanJson, services: readonly ServicePlanJson[]): PlanJson {
  const Message = `docker stack deploy has ignored depends_on; shoal stack deploy applies it with the label ${dependsOnLabel}, and replaces no task`;
  const Services = plan.Services.map((service): ServicePlanJson => {
    if (!services.includes(service)) return service;
    const Warnings = [...service.Warnings, { Kind: "other", Message } as const];
    return { ...service, Action: "none", Changes: [], Warnings };
  });
  const HasChanges = [...Services, ...plan.Objects].some(({ Action }) => Action !== "none");
  return { ...plan, HasChanges, Services };
}

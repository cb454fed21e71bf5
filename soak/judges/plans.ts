/** Compares the plan of a deployment with what the deployment did. */
import type { PlanJson } from "../../src/features/stacks/model/stack-plan.ts";
import { BrokenPromise } from "../promises.ts";
import { isJob, type Service, type SwarmState } from "../state.ts";

/** Both states are those of a swarm at rest. Jobs are left out, because their tasks end by themselves. */
export function comparePlan(
  plan: PlanJson,
  stack: string,
  before: SwarmState,
  after: SwarmState,
): void {
  const names = [...before.servicesOf(stack), ...after.servicesOf(stack)]
    .filter((service) => !isJob(service))
    .map(({ Spec }) => Spec.Name);
  for (const name of new Set(names)) {
    const [old, current] = [before.service(name), after.service(name)];
    const oldIds = old === undefined ? [] : before.runningTasks(old).map(({ ID }) => ID);
    const ids = current === undefined ? [] : after.runningTasks(current).map(({ ID }) => ID);
    const isSame = formatSpec(old) === formatSpec(current);
    const outcome = {
      action: !old ? "create" : !current ? "remove" : isSame ? "none" : "update",
      stopped: oldIds.filter((id) => !ids.includes(id)).sort(),
      started: ids.filter((id) => !oldIds.includes(id)).length,
    };
    const planned = plan.Services.find(({ Name }) => Name === name);
    const { Action = "none", Tasks = [] } = planned ?? {};
    // Steps that the data lacks run again with the same spec. The judge of runs checks them.
    const repeatsSteps =
      planned?.Changes?.length === 0 && planned.Warnings.some(({ Kind }) => Kind === "job");
    const prediction = {
      action: Action === "update" && repeatsSteps ? "none" : Action,
      stopped: Tasks.flatMap(({ ID }) => ID ?? []).sort(),
      started: Tasks.filter((task) => task.Action !== "remove").length,
    };
    if (JSON.stringify(prediction) === JSON.stringify(outcome)) continue;
    // For a service that does not change, the plan gives only the number of tasks that move.
    const moves = countMoves(plan, name);
    const isOnlyMoved = Action === "none" && outcome.action === "none";
    if (isOnlyMoved && moves > 0 && outcome.stopped.length === moves && outcome.started === moves)
      continue;
    const details = `${name}\nplanned:  ${JSON.stringify(prediction)}\nhappened: ${JSON.stringify(outcome)}`;
    throw new BrokenPromise("predictions", "a deployment did not follow its plan", details);
  }
}

/** A renewal or a rollback can rename a secret or a config, which changes no service. */
function formatSpec(service: Service | undefined): string | undefined {
  return JSON.stringify(service?.Spec, (key, value) =>
    key === "SecretName" || key === "ConfigName" ? undefined : value,
  );
}

function countMoves({ Warnings }: PlanJson, name: string): number {
  const matches = Warnings.map((text) => /would move (\d+) tasks? of service (\S+)$/.exec(text));
  return Number(matches.find((match) => match?.[2] === name)?.[1] ?? 0);
}

/** The verb that compares the update of a service with its dry run. */
import type { PlanJson, PlannedTaskJson } from "../../src/features/stacks/model/stack-plan.ts";
import { comparePlan } from "../judges/plans.ts";
import { settle } from "../judges/settle.ts";
import { BrokenPromise } from "../promises.ts";
import { isJob } from "../state.ts";
import { atRest, findDatabase, isDeployed, pickOne, settled, type Verb, when } from "./verb.ts";

/** Reads the parts of a printed plan that `comparePlan` needs. */
function readPlan(name: string, text: string): PlanJson {
  const tasks = [...text.matchAll(/^ +(create|replace|remove) task (\S+)(?: \((\w+)\))?/gm)].map(
    ([, Action, Name, ID = null]) => ({ Action, Name, ID }) as PlannedTaskJson,
  );
  const action = text.includes(`~ service ${name}:`) ? "update" : "none";
  const service = { Name: name, Action: action, Tasks: tasks };
  return { Services: [service], Warnings: [] } as unknown as PlanJson;
}

const updateAsPredicted: Verb = {
  name: "update-as-predicted",
  weight: (situation) => when(isDeployed(situation), atRest(situation, 1.5)),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, stack, state, user } = turn;
    const service = pickOne(
      turn,
      state.servicesOf(stack).filter((one) => !isJob(one)),
    );
    const { Name: name } = service.Spec;
    const change = random.pick([
      "--force",
      `--env-add RELEASE=${operator.nextRelease()}`,
      `--label-add reviewed=${operator.nextRelease()}`,
      `--replicas ${service === findDatabase(turn) ? 1 : random.between(1, 4)}`,
    ]);
    const rest = `--no-resolve-image ${change} ${name}`;
    const dryRun = await operator.run(user, `shoal service update --dry-run ${rest}`);
    const unless = dryRun.code === 0 ? undefined : /./;
    const updated = await operator.must(user, `shoal service update --detach ${rest}`, { unless });
    if (updated === null) return;
    if (dryRun.out === "") {
      throw new BrokenPromise(
        "predictions",
        "only the dry run of an update is refused",
        dryRun.err,
      );
    }
    const lineCount = operator.transcript.length;
    const after = await settle(operator);
    // The advice for held canaries can be to abort an earlier deployment, which undoes this update too.
    if (operator.transcript.slice(lineCount).some((line) => line.includes("stack abort"))) return;
    comparePlan(readPlan(name, dryRun.out), stack, state, after);
  },
};

export const updatePlanVerbs: readonly Verb[] = [updateAsPredicted];

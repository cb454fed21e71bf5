/** Turns a seed into a scenario. The same seed always gives the same scenario. */
import { containerSteps } from "./container-scenario.ts";
import { Draw, type Weighted } from "./draw.ts";
import { containerRequestSteps, serviceRequestSteps } from "./request-scenario.ts";
import { type Scenario, type Step, step, withProbe } from "./scenario.ts";
import { serviceSteps } from "./service-scenario.ts";

/** The share of services is low, because dockerd takes seconds to start a task. */
const kinds: Weighted<readonly [Scenario["mode"], (draw: Draw) => Step[]]> = [
  [12, ["swarm", serviceSteps]],
  [63, ["containers", containerSteps]],
  [20, ["containers", containerRequestSteps]],
  [5, ["swarm", serviceRequestSteps]],
];

export function generate(seed: number): Scenario {
  const draw = new Draw(seed);
  const [mode, drawSteps] = draw.weighted(kinds);
  return { mode, steps: [...drawSteps(draw), withProbe(["scratch"], step(""))] };
}

/** Turns a seed into a scenario. The same seed always gives the same scenario. */
import { containerSteps } from "./container-scenario.ts";
import { Draw } from "./draw.ts";
import { type Scenario, step, withProbe } from "./scenario.ts";
import { serviceSteps } from "./service-scenario.ts";

/** The share of service scenarios. It is low because dockerd takes seconds to start a task. */
const servicesPercent = 12;

export function generate(seed: number): Scenario {
  const draw = new Draw(seed);
  const mode = draw.chance(servicesPercent) ? "swarm" : "containers";
  const steps = mode === "swarm" ? serviceSteps(draw) : containerSteps(draw);
  return { mode, steps: [...steps, withProbe(["scratch"], step(""))] };
}

/** Decides which services of a deployment must not be written before others. */

import { dynamicPortMin } from "../../../manager/allocator/published-ports.ts";
import { parseDependencies } from "../../../model/depends-on.ts";
import type { DeploymentStep } from "./deployment-steps.ts";

function hasPort(step: DeploymentStep, test: (published: number) => boolean): boolean {
  return step.kind === "service" && step.spec.ports.some(({ published }) => test(published));
}

/** Returns whether a service asks for a port number that another could be given automatically. */
const isContested = (step: DeploymentStep) => hasPort(step, (port) => port >= dynamicPortMin);

function rankByPorts(step: DeploymentStep): 0 | 1 | 2 {
  return hasPort(step, (port) => port === 0) ? (isContested(step) ? 1 : 2) : 0;
}

/** Keeps a service from being given a port number that a later service of the stack asks for. */
export function withAutomaticPortsLast(
  steps: readonly DeploymentStep[],
): readonly DeploymentStep[] {
  if (!steps.some(isContested)) return steps;
  return steps.toSorted((a, b) => rankByPorts(a) - rankByPorts(b));
}

/** The services of a deployment that remain to be written. */
export class UnwrittenServices {
  readonly #names: Set<string>;
  readonly #contested: Set<DeploymentStep>;

  constructor(steps: readonly DeploymentStep[]) {
    const services = steps.filter(({ kind }) => kind === "service");
    this.#names = new Set(services.map(({ name }) => name.toLowerCase()));
    this.#contested = new Set(services.filter(isContested));
  }

  delete(step: DeploymentStep): void {
    if (step.kind === "service") this.#names.delete(step.name.toLowerCase());
    this.#contested.delete(step);
  }

  /**
   * Returns whether a step must wait for one of them. Before its dependency, a service would take
   * the earlier migration for the one that it awaits.
   */
  holdBack(step: DeploymentStep): boolean {
    if (step.kind !== "service") return false;
    if (rankByPorts(step) === 2 && this.#contested.size > 0) return true;
    return parseDependencies(step.spec.labels).some(({ serviceNames }) =>
      serviceNames.some((name) => this.#names.has(name)),
    );
  }
}

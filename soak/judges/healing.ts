/** Knows how many tasks each service must keep, or get back, while a new version is held back. */
import { findFlaw, isJob, replicasOf, type SwarmState, stackOf } from "../state.ts";

export class HealingJudge {
  /** The lowest number of replicas that each service has had since the swarm settled, by its ID. */
  readonly #floors = new Map<string, number>();

  /** Covers the services of a swarm that is healthy and as specified. */
  cover(state: SwarmState): void {
    this.#floors.clear();
    for (const service of state.services.filter((one) => !isJob(one)))
      this.#floors.set(service.ID, replicasOf(service));
  }

  /** A version that is not held back may replace the old tasks with ones that do not run. */
  observe(state: SwarmState): void {
    for (const service of state.services) {
      const floor = this.#floors.get(service.ID);
      if (floor === undefined) continue;
      const canRun = [null, "migration", "errors"].includes(findFlaw(service));
      this.#floors.set(service.ID, canRun ? Math.min(floor, replicasOf(service)) : 0);
    }
  }

  /** Describes a server of the stack that has too few tasks besides `lostTaskId`, or returns null. */
  findShortage(state: SwarmState, stack: string, lostTaskId = ""): string | null {
    const short = state.services.find((service) => {
      // A database also depends on its volume, which other promises cover.
      const isServer = stackOf(service) === stack && /_(web|api)$/.test(service.Spec.Name);
      const running = state.runningTasks(service).filter(({ ID }) => ID !== lostTaskId);
      return isServer && running.length < (this.#floors.get(service.ID) ?? 0);
    });
    return short === undefined ? null : state.describe(short);
  }
}

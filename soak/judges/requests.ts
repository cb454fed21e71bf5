/** Decides which failed requests break the promise that planned work fails none. */
import { BrokenPromise } from "../promises.ts";
import { findFlaw, portOf, replicasOf, type Service, type SwarmState } from "../state.ts";
import { RouteJudge } from "./routes.ts";

/** A service is covered if it starts a new task before it stops an old one. */
function isCovered(service: Service): boolean {
  const isStartFirst = service.Spec.UpdateConfig?.Order === "start-first";
  // A failed migration leaves the old tasks alone.
  const isSound = [null, "migration"].includes(findFlaw(service));
  return isStartFirst && replicasOf(service) > 0 && isSound;
}

export class RequestJudge {
  /** Judges the requests that go through the HTTP proxies. */
  readonly routes: RouteJudge = new RouteJudge();
  /** The ID of the service that must answer on each port. */
  readonly #covered = new Map<number, string>();
  #failures: { readonly port: number; readonly text: string }[] = [];
  /** The number of requests that were sent while their port was covered. */
  judgedCount = 0;

  ports(): readonly number[] {
    return [...this.#covered.keys()];
  }

  record(port: number, failure: string | null): void {
    if (!this.#covered.has(port)) return;
    this.judgedCount += 1;
    if (failure !== null) this.#failures.push({ port, text: failure });
  }

  /** Covers the services of a swarm that is healthy and as specified. */
  cover(state: SwarmState): void {
    this.routes.cover(state, state.services.filter(isCovered));
    for (const service of state.services.filter(isCovered)) {
      const port = portOf(service);
      if (port !== undefined) this.#covered.set(port, service.ID);
    }
  }

  /** Ends the promise until the next `cover`, because what follows is not planned work. */
  suspend(): void {
    this.#covered.clear();
    this.routes.suspend();
  }

  /** Ends the promise for a port that its service is asked to give up, even if that is undone later. */
  uncover(port: number): void {
    this.#covered.delete(port);
  }

  /** Judges the failures since the last call. It excuses a service that was asked to stop answering. */
  check(state: SwarmState): void {
    this.routes.check(state, state.services.filter(isCovered));
    for (const [port, id] of this.#covered) {
      const service = state.services.find(({ ID }) => ID === id);
      if (service !== undefined && isCovered(service) && portOf(service) === port) continue;
      this.#covered.delete(port);
    }
    const failures = this.#failures.filter(({ port }) => this.#covered.has(port));
    this.#failures = [];
    const [first] = failures;
    if (first === undefined) return;
    const service = state.services.find((candidate) => portOf(candidate) === first.port);
    const details = `${failures.length} failed, first on port ${first.port}: ${first.text}`;
    const tasks = service === undefined ? "" : state.describe(service);
    throw new BrokenPromise(
      "requests",
      "a request failed during planned work",
      `${details}\n${tasks}`,
    );
  }
}

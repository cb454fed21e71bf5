/**
 * Detects that an entry node is cut off from the swarm while its clients still reach it. A lost
 * session alone does not show that, because the proxy must also serve without a quorum.
 */
import { countResponses, type RouteTraffic } from "../model/traffic.ts";
import { isolationFailuresMin, isolationPeersMax, isolationRequestsMax } from "./limits.ts";

export const isolationProblem =
  "it reaches no other node and most of its requests fail, so its health check fails too; check the network between the nodes";

export class IsolationDetector {
  readonly #ping: (addresses: readonly string[]) => Promise<readonly boolean[]>;
  /** The recent requests since the session was lost. */
  #requests = 0;
  #unreached = 0;
  #isIsolated = false;

  constructor(ping: (addresses: readonly string[]) => Promise<readonly boolean[]>) {
    this.#ping = ping;
  }

  get isIsolated(): boolean {
    return this.#isIsolated;
  }

  reset(): void {
    [this.#requests, this.#unreached, this.#isIsolated] = [0, 0, false];
  }

  /** Takes the responses of one poll without a session, and the addresses of the other nodes. */
  async observe(traffic: readonly RouteTraffic[], addresses: readonly string[]): Promise<void> {
    for (const { counts } of traffic) {
      this.#requests += countResponses(counts);
      this.#unreached += counts.unreached ?? 0;
    }
    const weight = Math.min(1, isolationRequestsMax / this.#requests);
    this.#requests *= weight;
    this.#unreached *= weight;
    const isFailing =
      this.#unreached >= isolationFailuresMin && this.#unreached > this.#requests / 2;
    if (!isFailing || addresses.length === 0) {
      this.#isIsolated = false;
      return;
    }
    // A probe that cannot be sent changes nothing.
    const answers = await this.#ping(addresses.slice(0, isolationPeersMax)).catch(() => null);
    if (answers !== null) this.#isIsolated = !answers.includes(true);
  }
}

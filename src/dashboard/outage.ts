/** Explains why a manager cannot read the cluster state. */
import type { SwarmBackend } from "../backend/swarm.ts";
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import { classifyApiError } from "../model/api-text.ts";
import type { Outage } from "./page/overview.ts";

/** The minimum time between two checks of the other managers. */
const probeIntervalMs = 5_000;
/** A check of a powered-off host is slow, so its result is reported with a later outage message. */
const probeWaitMs = 1_000;

export class OutageProbe {
  readonly #swarm: Pick<SwarmBackend, "recoveryPreview">;
  readonly #clock: Clock;
  #silentManagers: Outage["silentManagers"] = [];
  #probe: Promise<void> = Promise.resolve();
  #probedAt = Number.NEGATIVE_INFINITY;

  constructor(swarm: Pick<SwarmBackend, "recoveryPreview">, clock: Clock) {
    this.#swarm = swarm;
    this.#clock = clock;
  }

  async describe(error: unknown): Promise<Outage> {
    const message = errorMessage(error);
    if (classifyApiError(error) !== "no-leader") {
      return { message, hasNoLeader: false, silentManagers: [] };
    }
    this.startProbe();
    await new Promise<void>((resolve) => {
      const cancel = this.#clock.wakeAt(after(this.#clock.now(), probeWaitMs), resolve);
      void this.#probe.then(cancel).then(resolve);
    });
    return { message, hasNoLeader: true, silentManagers: this.#silentManagers };
  }

  /** Starts a check of the other managers, unless one has been started recently. */
  startProbe(): void {
    const now = this.#clock.now();
    const elapsedMs = Math.abs(now - this.#probedAt);
    // The names from an earlier outage no longer apply.
    if (elapsedMs > 4 * probeIntervalMs) this.#silentManagers = [];
    if (elapsedMs >= probeIntervalMs) {
      this.#probedAt = now;
      this.#probe = this.#findSilentManagers();
    }
  }

  async #findSilentManagers(): Promise<void> {
    const preview = await this.#swarm.recoveryPreview().catch(() => null);
    this.#silentManagers = (preview?.otherManagers ?? [])
      .filter(({ answers }) => !answers)
      .map(({ nodeId, hostname }) => ({ id: nodeId, name: hostname }));
  }
}

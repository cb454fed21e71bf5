/** Finds the volume plugins of a node: managed plugins, sockets and spec files. */
import { type Clock, monotonic, sleep } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { MissingPluginError } from "../../model/volume.ts";
import { isLocalDriver, type VolumeDriverStatus } from "../../model/volume-driver.ts";
import { pluginRetryMs, pluginWaitMs, reportedDriversMax } from "./limits.ts";
import type { ManagedPlugins } from "./managed-plugins.ts";
import type { PluginTransport } from "./plugin-host.ts";
import { VolumeDriver } from "./volume-driver.ts";

/** The maximum length of a problem in the node's description. */
const problemLengthMax = 200;

export interface VolumeDriversOptions {
  readonly transport: PluginTransport;
  readonly managed: Pick<ManagedPlugins, "findDriver" | "drivers" | "statuses">;
  readonly clock: Clock;
}

export class VolumeDrivers {
  readonly #options: VolumeDriversOptions;
  /** The plugins that were found by their socket or spec file. */
  readonly #discovered = new Map<string, VolumeDriver>();

  constructor(options: VolumeDriversOptions) {
    this.#options = options;
  }

  /** Returns the driver. Waits up to `waitMs` for a missing plugin, which may still be starting. */
  async find(name: string, waitMs: number = pluginWaitMs): Promise<VolumeDriver> {
    const { managed, transport } = this.#options;
    const clock = monotonic(this.#options.clock);
    const deadline = clock.now() + waitMs;
    const context = `error looking up volume plugin ${name}`;
    try {
      for (;;) {
        const managedDriver = managed.findDriver(name);
        if (managedDriver !== null) return managedDriver;
        if ((await transport.locate(name)) !== null) return this.#getDiscovered(name);
        if (clock.now() >= deadline) break;
        await sleep(clock, pluginRetryMs);
      }
    } catch (error) {
      throw failure("conflict", `${context}: ${errorMessage(error)}`, error);
    }
    throw new MissingPluginError(name);
  }

  /** Returns all plugins that may provide volumes, without sending a request to any of them. */
  async all(): Promise<readonly VolumeDriver[]> {
    const { managed, transport } = this.#options;
    const names = (await transport.discover()).filter((name) => !isLocalDriver(name));
    for (const name of this.#discovered.keys()) {
      if (!names.includes(name)) this.#discovered.delete(name);
    }
    const discovered = names.map((name) => this.#getDiscovered(name));
    return [...managed.drivers(), ...discovered].filter(
      ({ implementsVolumes }) => implementsVolumes !== false,
    );
  }

  /** Discovers plugins, and performs the handshake with those that are new or have failed. */
  async refresh(): Promise<void> {
    const drivers = await this.all();
    await Promise.all(
      drivers.map((driver) =>
        driver.activate().catch((error: unknown) => {
          driver.problem ??= errorMessage(error);
        }),
      ),
    );
  }

  /** Returns the last known state of each plugin, sorted by name. */
  statuses(): readonly VolumeDriverStatus[] {
    const discovered = [...this.#discovered.values()]
      .filter(({ implementsVolumes }) => implementsVolumes !== false)
      .map(({ name, problem, implementsVolumes }): VolumeDriverStatus => {
        if (problem !== null) return { name, problem: `is not responding: ${problem}` };
        return implementsVolumes ? { name } : { name, problem: "has not responded yet" };
      });
    return [...this.#options.managed.statuses(), ...discovered]
      .slice(0, reportedDriversMax)
      .map(({ name, problem }) =>
        problem === undefined ? { name } : { name, problem: problem.slice(0, problemLengthMax) },
      )
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  #getDiscovered(name: string): VolumeDriver {
    const { transport, clock } = this.#options;
    const locate = () => transport.locate(name);
    const driver =
      this.#discovered.get(name) ??
      new VolumeDriver({ name, transport, clock, locate, propagatedMount: null });
    this.#discovered.set(name, driver);
    return driver;
  }
}

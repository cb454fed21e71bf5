/**
 * Tracks which volumes belong to plugins. A volume that this node has created or mounted has a
 * record, which reserves its name even while the plugin is down.
 */
import { say } from "../../lib/advice.ts";
import { type Clock, monotonic } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { VolumeSpec } from "../../model/volume.ts";
import { isLocalDriver, matchesDriver } from "../../model/volume-driver.ts";
import { queryWaitMs } from "../plugins/limits.ts";
import type {
  PluginVolume,
  PluginVolumeRecord,
  PluginVolumeStore,
} from "../plugins/plugin-host.ts";
import type { DriverVolume, VolumeDriver } from "../plugins/volume-driver.ts";
import type { VolumeDrivers } from "../plugins/volume-drivers.ts";
import { waitAtMost } from "../plugins/wait-at-most.ts";

export interface CatalogOptions {
  readonly drivers: VolumeDrivers;
  readonly store: PluginVolumeStore;
  readonly clock: Clock;
  readonly isLocalVolume: (name: string) => boolean;
  readonly publish: (action: string, volume: PluginVolume) => void;
}

/** The methods that change a volume require the caller to hold the lock of its name. */
export class PluginVolumeCatalog {
  readonly #options: CatalogOptions;
  readonly #records = new Map<string, PluginVolumeRecord>();
  /** The volumes that each driver has last reported, keyed by driver and then by name. */
  readonly #reported = new Map<string, Map<string, PluginVolume>>();
  /** The List request in flight for each driver, so that requests to a hung plugin do not pile up. */
  readonly #listRequests = new Map<string, { result: Promise<true>; deadline: number }>();

  constructor(options: CatalogOptions) {
    this.#options = options;
  }

  async load(): Promise<void> {
    for (const record of await this.#options.store.load()) {
      this.#records.set(record.volume.name, record);
    }
  }

  records(): readonly PluginVolumeRecord[] {
    return [...this.#records.values()];
  }

  getRecord(name: string): PluginVolumeRecord | undefined {
    return this.#records.get(name);
  }

  /** Returns what is known about a volume without a request to any plugin. */
  findKnown(name: string): PluginVolume | undefined {
    if (this.#options.isLocalVolume(name)) return undefined;
    const reported = [...this.#reported.values()].find((volumes) => volumes.has(name));
    return this.#records.get(name)?.volume ?? reported?.get(name);
  }

  /** Like `findKnown`, but also queries all plugins. Plugins that do not respond in time are skipped. */
  async search(name: string): Promise<PluginVolume | undefined> {
    const { drivers, clock, isLocalVolume } = this.#options;
    const known = this.findKnown(name);
    if (known !== undefined || isLocalVolume(name)) return known;
    const queries = (await drivers.all()).map(async (driver) => {
      const found = await driver.get(name, 0).catch(() => null);
      if (found === null) return;
      const volume = await this.#toVolume(driver, found);
      const reported = this.#reported.get(driver.name) ?? new Map();
      this.#reported.set(driver.name, reported.set(name, volume));
    });
    if (queries.length > 0) await waitAtMost(clock, queryWaitMs, Promise.all(queries));
    return this.findKnown(name);
  }

  /** Lists the volumes of all plugins. For a plugin that fails, it returns the last known volumes and a warning. */
  async list(): Promise<{ volumes: readonly PluginVolume[]; warnings: readonly string[] }> {
    const warnings: string[] = [];
    const current = new Set<string>();
    const drivers = await this.#options.drivers.all();
    const refreshes = drivers.map(async (driver) => {
      try {
        await this.#refreshList(driver);
        current.add(driver.name);
      } catch (error) {
        if (driver.implementsVolumes !== false) warnings.push(errorMessage(error));
      }
    });
    await Promise.all(refreshes);
    const volumes = new Map<string, PluginVolume>();
    for (const [driver, reported] of this.#reported) {
      for (const [name, volume] of reported) {
        const owner = this.#records.get(name)?.volume.driver ?? driver;
        if (owner === driver && !this.#options.isLocalVolume(name)) volumes.set(name, volume);
      }
    }
    for (const { volume } of this.#records.values()) {
      if (!current.has(volume.driver)) volumes.set(volume.name, volume);
    }
    const missingDrivers = new Set([...volumes.values()].map(({ driver }) => driver));
    for (const { name } of drivers) missingDrivers.delete(name);
    for (const name of missingDrivers)
      warnings.push(`volume plugin ${name} is missing or disabled`);
    return { volumes: [...volumes.values()], warnings };
  }

  /** Returns the plugin's current description of a volume. */
  async inspect({ name, driver: driverName }: PluginVolume): Promise<PluginVolume> {
    const { driver, found } = await withContext(`get ${name}`, async () => {
      const driver = await this.#options.drivers.find(driverName, 0);
      return { driver, found: await driver.get(name, 0) };
    });
    if (found === null) throw failure("not-found", `get ${name}: no such volume`);
    const mountpoint = found.mountpoint || (await driver.path(name).catch(() => ""));
    return { ...(await this.#toVolume(driver, { ...found, mountpoint })), status: found.status };
  }

  /** Returns true if the volume's plugin responds and no longer lists the volume. */
  async isDeleted({ name, driver }: PluginVolume): Promise<boolean> {
    try {
      await this.#refreshList(await this.#options.drivers.find(driver, 0));
      return this.#reported.get(driver)?.has(name) === false;
    } catch {
      return false;
    }
  }

  /**
   * Creates the volume unless its plugin has it, and saves its record. If `driverName` is empty,
   * the volume must be known.
   */
  async ensure(
    driverName: string,
    spec: VolumeSpec,
    containerId: string | null,
  ): Promise<PluginVolume> {
    const { name } = spec;
    const { drivers, isLocalVolume, publish } = this.#options;
    const known = this.findKnown(name);
    if (isLocalVolume(name)) throw nameConflict(name, "local");
    if (isLocalDriver(driverName)) {
      if (known === undefined) throw failure("not-found", `get ${name}: no such volume`);
      if (!this.#records.has(name)) await this.save({ volume: known, mounts: [] });
      return known;
    }
    const record = this.#records.get(name);
    if (record !== undefined && !matchesDriver(record.volume.driver, driverName)) {
      throw nameConflict(name, record.volume.driver);
    }
    return await withContext(`create ${name}`, async () => {
      const driver = await drivers.find(driverName);
      const found = await driver.get(name);
      if (found !== null && record !== undefined) return record.volume;
      if (found === null) await driver.create(name, spec.options);
      const described = found ?? { name, mountpoint: "", createdAt: null, status: {} };
      const volume = {
        ...(await this.#toVolume(driver, described)),
        labels: spec.labels,
        options: found === null ? spec.options : {},
        containerId: found === null ? containerId : null,
      };
      await this.save({ volume, mounts: record?.mounts ?? [] });
      if (found === null) publish("create", volume);
      return volume;
    });
  }

  async save(record: PluginVolumeRecord): Promise<void> {
    await this.#options.store.save(record);
    this.#records.set(record.volume.name, record);
  }

  /** Removes this node's knowledge of a volume. The plugin is not contacted. */
  async forget(name: string): Promise<void> {
    await this.#options.store.remove(name);
    this.#records.delete(name);
    for (const volumes of this.#reported.values()) volumes.delete(name);
  }

  /** Drops the volumes that a removed plugin has reported. Recorded volumes keep their names. */
  forgetReported(driver: string): void {
    this.#reported.delete(driver);
  }

  async #refreshList(driver: VolumeDriver): Promise<void> {
    const clock = monotonic(this.#options.clock);
    const request = this.#listRequests.get(driver.name) ?? {
      result: this.#requestList(driver).finally(() => this.#listRequests.delete(driver.name)),
      deadline: clock.now() + queryWaitMs,
    };
    this.#listRequests.set(driver.name, request);
    const waitMs = Math.max(0, request.deadline - clock.now());
    const context = `listing the volumes of plugin ${driver.name}`;
    if (await withContext(context, () => waitAtMost(clock, waitMs, request.result))) return;
    throw failure("unavailable", `${context}: no response within ${queryWaitMs / 1000} s`);
  }

  async #requestList(driver: VolumeDriver): Promise<true> {
    const listed = await driver.list();
    const scope = await driver.scope();
    const volumes = listed.map((found) => this.#merge(driver.name, scope, found));
    this.#reported.set(driver.name, new Map(volumes.map((volume) => [volume.name, volume])));
    return true;
  }

  async #toVolume(driver: VolumeDriver, found: DriverVolume): Promise<PluginVolume> {
    return this.#merge(driver.name, await driver.scope(), found);
  }

  /** Combines a plugin's description of a volume with the labels and options in its record. */
  #merge(driver: string, scope: "local" | "global", found: DriverVolume): PluginVolume {
    const recorded = this.#records.get(found.name)?.volume;
    const stored = recorded?.driver === driver ? recorded : undefined;
    return {
      name: found.name,
      driver,
      scope,
      labels: stored?.labels ?? {},
      options: stored?.options ?? {},
      containerId: stored?.containerId ?? null,
      mountpoint: found.mountpoint,
      createdAt: found.createdAt ?? stored?.createdAt ?? this.#options.clock.now(),
    };
  }
}

export function nameConflict(name: string, owner: string): ShoalError {
  return failure(
    "conflict",
    `create ${name}: volume name must be unique: the driver ${owner} already has a volume with this name`,
  );
}

/** Runs `work`, and prefixes the message of its error with `context`. */
export async function withContext<T>(context: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    throw failure(error.code, say`${context}: ${error.advice}`, error);
  }
}

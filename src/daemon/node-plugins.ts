/** Assembles the volume plugins of a node, and runs their periodic checks. */

import { createPluginStore } from "../engine/adapters/plugins/plugin-store.ts";
import { createPluginTransport } from "../engine/adapters/plugins/plugin-transport.ts";
import { createPluginVolumeStore } from "../engine/adapters/plugins/plugin-volume-store.ts";
import type { Engine } from "../engine/engine.ts";
import { pluginCheckMs } from "../engine/plugins/limits.ts";
import { ManagedPlugins, type ManagedPluginsOptions } from "../engine/plugins/managed-plugins.ts";
import { MountWatch } from "../engine/plugins/mount-watch.ts";
import type { PluginStore, PluginVolumeStore } from "../engine/plugins/plugin-host.ts";
import { VolumeDrivers } from "../engine/plugins/volume-drivers.ts";
import { waitAtMost } from "../engine/plugins/wait-at-most.ts";
import { wakeAligned } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import type { Container } from "../model/container.ts";
import type { VolumeDriverStatus } from "../model/volume-driver.ts";
import type { Config } from "./config/config.ts";

/** How long `docker info` and the node's description wait for the handshake of a new plugin. */
const handshakeWaitMs = 200;

export interface NodePluginsOptions
  extends Pick<ManagedPluginsOptions, "native" | "host" | "baseLayer" | "clock" | "log"> {
  readonly config: Config;
  readonly engine: () => Engine;
}

export class NodePlugins {
  readonly managed: ManagedPlugins;
  readonly store: PluginStore;
  readonly drivers: VolumeDrivers;
  readonly volumeStore: PluginVolumeStore;
  readonly #options: NodePluginsOptions;
  readonly #watch: MountWatch;
  #containers: readonly Container[] = [];
  #lastStatuses = "[]";
  #listener: () => void = () => {};
  #cancelCheck: () => void = () => {};

  constructor(options: NodePluginsOptions) {
    this.#options = options;
    const { config, engine, clock } = options;
    const transport = createPluginTransport();
    this.store = createPluginStore(config.dataRoot, config.execRoot, config.coreBinary);
    this.volumeStore = createPluginVolumeStore(config.dataRoot, config.execRoot, config.coreBinary);
    this.managed = new ManagedPlugins({
      ...options,
      transport,
      store: this.store,
      cgroupParent: config.cgroupParent,
      isInUse: (driver) => this.#records().some(({ volume }) => volume.driver === driver),
      publish: (event) => engine().events.publish(event),
      onRemoved: (name) => engine().volumes.plugins?.catalog.forgetReported(name),
      onChange: () => this.#notifyIfChanged(),
    });
    this.drivers = new VolumeDrivers({ transport, managed: this.managed, clock });
    this.#watch = new MountWatch({
      store: this.volumeStore,
      containers: () => this.#containers,
      failTask: (id, reason) => this.#runInBackground(engine().stopWithError(id, reason)),
    });
  }

  /** Starts the managed plugins and the checks, without waiting for any plugin. Call it after the engine has opened. */
  start(): void {
    this.managed.start();
    this.#options.engine().volumes.plugins?.start();
    this.#check();
  }

  close(): void {
    this.#cancelCheck();
    this.managed.close();
  }

  /** Sets the function that is called when the result of `statuses` changes. */
  onChange(listener: () => void): void {
    this.#listener = listener;
  }

  async statuses(): Promise<readonly VolumeDriverStatus[]> {
    await waitAtMost(this.#options.clock, handshakeWaitMs, this.drivers.refresh());
    return this.drivers.statuses();
  }

  async availableNames(): Promise<readonly string[]> {
    const statuses = await this.statuses();
    return statuses.filter(({ problem }) => problem === undefined).map(({ name }) => name);
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    const disabled = this.managed.list().filter(({ enabled }) => !enabled);
    const failures = this.drivers
      .statuses()
      .filter(({ name, problem }) => problem && !disabled.some((plugin) => plugin.name === name))
      .map(({ name, problem }) => `WARNING: volume plugin ${name} ${problem}`);
    return [...failures, ...this.#watch.warnings()];
  }

  #records() {
    return this.#options.engine().volumes.plugins?.catalog.records() ?? [];
  }

  #check(): void {
    const { clock } = this.#options;
    this.#cancelCheck = wakeAligned(clock, pluginCheckMs, () => this.#check());
    this.#notifyIfChanged();
    this.#runInBackground(this.drivers.refresh().then(() => this.#notifyIfChanged()));
    this.#runInBackground(this.#checkMounts());
  }

  async #checkMounts(): Promise<void> {
    const engine = this.#options.engine();
    engine.volumes.plugins?.retryUnmounts();
    const hasMounts = this.#records().some(({ mounts }) => mounts.length > 0);
    const containers = hasMounts ? await engine.list() : [];
    this.#containers = containers.map((container) => engine.volumes.describeMounts(container));
    await this.#watch.check();
  }

  #notifyIfChanged(): void {
    const statuses = JSON.stringify(this.drivers.statuses());
    if (statuses === this.#lastStatuses) return;
    this.#lastStatuses = statuses;
    this.#listener();
  }

  #runInBackground(work: Promise<unknown>): void {
    work.catch((error: unknown) =>
      this.#options.log.warn({ error: errorMessage(error) }, "checking the volume plugins failed"),
    );
  }
}

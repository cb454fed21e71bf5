/** The managed plugins of a node. It implements `docker plugin`, and restarts plugins that exit. */
import { randomBytes } from "node:crypto";
import { after } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { type Plugin, type PluginContent, parseOverrides } from "../../model/plugin.ts";
import { matchesDriver, type VolumeDriverStatus } from "../../model/volume-driver.ts";
import type { EventLog } from "../event-log.ts";
import { KeyedQueue } from "../keyed-queue.ts";
import { pluginRestartMsMax, pluginStartMs } from "./limits.ts";
import { PluginRunner, type PluginRunnerOptions } from "./plugin-runner.ts";
import { VolumeDriver } from "./volume-driver.ts";

const firstRestartMs = 100;

export interface ManagedPluginsOptions extends PluginRunnerOptions {
  /** Returns true if this node has a volume of the driver. */
  readonly isInUse: (driver: string) => boolean;
  readonly publish: EventLog["publish"];
  /** Called when the result of `statuses` may have changed. */
  readonly onChange: () => void;
  readonly onRemoved: (name: string) => void;
  readonly log: Log;
}

/** The state of an enabled plugin. */
interface Supervision {
  readonly driver: VolumeDriver;
  /** The reason why the plugin is not running, or null if it is. */
  problem: string | null;
  restartDelayMs: number;
  startedAtMs: number;
  cancelRestart: () => void;
}

export class ManagedPlugins {
  readonly #options: ManagedPluginsOptions;
  readonly #runner: PluginRunner;
  /** The plugins, their supervision state and their locks are all keyed by plugin name. */
  readonly #plugins = new Map<string, Plugin>();
  readonly #supervised = new Map<string, Supervision>();
  readonly #locks = new KeyedQueue();
  #unsubscribers: readonly (() => void)[] = [];

  constructor(options: ManagedPluginsOptions) {
    this.#options = options;
    this.#runner = new PluginRunner(options);
  }

  async load(): Promise<void> {
    for (const plugin of await this.#options.store.load()) {
      this.#plugins.set(plugin.name, plugin);
      if (plugin.enabled) this.#supervise(plugin, "is starting");
    }
  }

  /** Starts the enabled plugins in the background. Requests for their volumes wait for them. */
  start(): void {
    const { native } = this.#options;
    this.#unsubscribers = [
      native.onConnected(() => {
        for (const name of this.#plugins.keys()) this.#reconcile(name);
      }),
      native.onEvent((event) => {
        if (event.event !== "exit") return;
        const plugin = this.list().find(({ id }) => id === event.containerId);
        if (plugin === undefined) return;
        this.#scheduleRestart(plugin.name, `has exited with code ${event.exitCode}`);
      }),
    ];
  }

  /** Stops the supervision. The plugins continue to run. */
  close(): void {
    for (const unsubscribe of this.#unsubscribers) unsubscribe();
    for (const { cancelRestart } of this.#supervised.values()) cancelRestart();
  }

  list(): readonly Plugin[] {
    return [...this.#plugins.values()];
  }

  /** Finds a plugin by name, ID or unique ID prefix. */
  get(reference: string): Plugin {
    const named = this.#findByName(reference);
    if (named !== undefined) return named;
    const [found, other] = this.list().filter(
      ({ id }) => reference !== "" && id.startsWith(reference),
    );
    if (other !== undefined) throw failure("invalid", `multiple plugins found for "${reference}"`);
    if (found === undefined) throw failure("not-found", `plugin "${reference}" not found`);
    return found;
  }

  /** Returns the driver of a plugin, or null if no plugin has that name. Throws if it is disabled. */
  findDriver(name: string): VolumeDriver | null {
    const plugin = this.#findByName(name);
    if (plugin === undefined) return null;
    const driver = this.#supervised.get(plugin.name)?.driver;
    if (driver === undefined) throw failure("conflict", `plugin ${plugin.name} found but disabled`);
    return driver;
  }

  drivers(): readonly VolumeDriver[] {
    return [...this.#supervised.values()].map(({ driver }) => driver);
  }

  statuses(): readonly VolumeDriverStatus[] {
    return this.list().map(({ name, enabled }) => {
      const problem = enabled ? (this.#supervised.get(name)?.problem ?? null) : "is disabled";
      return problem === null ? { name } : { name, problem };
    });
  }

  requireUnusedName(name: string): void {
    if (this.#plugins.has(name)) throw failure("conflict", `plugin ${name} already exists`);
  }

  /** Adds a disabled plugin with staged content. `reference` is "" unless it was pulled. */
  async add(name: string, reference: string, content: PluginContent): Promise<void> {
    await this.#locks.run(name, async () => {
      this.requireUnusedName(name);
      const id = randomBytes(32).toString("hex");
      const plugin = { id, name, reference, enabled: false, content, overrides: {} };
      await this.#options.store.install(plugin);
      this.#plugins.set(name, plugin);
      this.publish(plugin, reference === "" ? "create" : "pull");
    });
  }

  requireUpgradable({ name, enabled }: Plugin): void {
    if (!enabled) return;
    throw failure(
      "conflict",
      `plugin must be disabled before upgrading: plugin ${name} is enabled`,
    );
  }

  /** Replaces the content of a disabled plugin. Its settings and its propagated mount are kept. */
  async upgrade(id: string, reference: string, content: PluginContent): Promise<void> {
    await this.#withPlugin(id, async (plugin) => {
      this.requireUpgradable(plugin);
      const upgraded = { ...plugin, reference, content };
      await this.#options.store.install(upgraded);
      this.#plugins.set(plugin.name, upgraded);
      this.publish(upgraded, "pull");
    });
  }

  async set(reference: string, assignments: readonly string[]): Promise<void> {
    await this.#withPlugin(reference, async (plugin) => {
      if (plugin.enabled) {
        throw failure("internal", "cannot set on an active plugin, disable plugin before setting");
      }
      const changes = parseOverrides(plugin.content.config, assignments);
      await this.#save({ ...plugin, overrides: { ...plugin.overrides, ...changes } });
    });
  }

  /** Starts a plugin. If it fails to open its socket, it stays disabled. A timeout of 0 selects the default. */
  async enable(reference: string, timeoutMs: number): Promise<void> {
    await this.#withPlugin(reference, async (plugin) => {
      const { name } = plugin;
      if (plugin.enabled) {
        throw failure("conflict", `plugin already enabled: plugin ${name} is enabled`);
      }
      try {
        await this.#runner.start(plugin, timeoutMs || pluginStartMs);
        await this.#save({ ...plugin, enabled: true });
      } catch (error) {
        await this.#runner.stop(plugin);
        throw failure("internal", `enabling plugin ${name}: ${errorMessage(error)}`, error);
      }
      this.#supervise(plugin, null);
      this.publish(plugin, "enable");
    });
    // An exit right after the start is not supervised yet, so check the plugin once more.
    this.#reconcile(this.get(reference).name);
  }

  async disable(reference: string, force: boolean): Promise<void> {
    await this.#withPlugin(reference, async (plugin) => {
      if (!plugin.enabled) {
        throw failure(
          "conflict",
          `plugin is already disabled: plugin ${plugin.name} found but disabled`,
        );
      }
      if (!force) this.#requireUnused(plugin);
      await this.#disable(plugin);
    });
  }

  async remove(reference: string, force: boolean): Promise<void> {
    await this.#withPlugin(reference, async (plugin) => {
      if (!force) this.#requireUnused(plugin);
      if (plugin.enabled && !force) throw failure("conflict", `plugin ${plugin.name} is enabled`);
      if (plugin.enabled) await this.#disable(plugin);
      else await this.#runner.stop(plugin);
      await this.#options.store.remove(plugin);
      this.#plugins.delete(plugin.name);
      this.#options.onRemoved(plugin.name);
      this.publish(plugin, "remove");
    });
  }

  publish({ id, name }: Plugin, action: string): void {
    const { publish, onChange } = this.#options;
    publish({ type: "plugin", action, actorId: id, attributes: { name }, scope: "local" });
    onChange();
  }

  #findByName(name: string): Plugin | undefined {
    return this.list().find((plugin) => matchesDriver(plugin.name, name));
  }

  #requireUnused({ name }: Plugin): void {
    if (this.#options.isInUse(name)) throw failure("conflict", `plugin ${name} is in use`);
  }

  async #withPlugin(reference: string, work: (plugin: Plugin) => Promise<void>): Promise<void> {
    const { id, name } = this.get(reference);
    await this.#locks.run(name, () => work(this.get(id)));
  }

  async #save(plugin: Plugin): Promise<void> {
    await this.#options.store.save(plugin);
    this.#plugins.set(plugin.name, plugin);
  }

  async #disable(plugin: Plugin): Promise<void> {
    await this.#save({ ...plugin, enabled: false });
    this.#supervised.get(plugin.name)?.cancelRestart();
    this.#supervised.delete(plugin.name);
    await this.#runner.stop(plugin);
    this.publish(plugin, "disable");
  }

  #supervise(plugin: Plugin, problem: string | null): void {
    const { transport, clock, store } = this.#options;
    const driver = new VolumeDriver({
      name: plugin.name,
      transport,
      clock,
      locate: async () => ({ socketPath: this.#runner.socketPath(plugin) }),
      propagatedMount: {
        inPlugin: plugin.content.config.PropagatedMount,
        onHost: store.paths(plugin).propagatedMount,
      },
    });
    this.#supervised.set(plugin.name, {
      driver,
      problem,
      restartDelayMs: 0,
      startedAtMs: clock.now(),
      cancelRestart: () => {},
    });
  }

  /** Starts an enabled plugin that is not running, and stops a disabled one that a crash left running. */
  #reconcile(name: string): void {
    const { log, clock, onChange } = this.#options;
    const work = this.#locks.run(name, async () => {
      const plugin = this.#plugins.get(name);
      const supervision = this.#supervised.get(name);
      if (plugin === undefined) return;
      if (supervision === undefined) return await this.#runner.stop(plugin);
      await this.#runner.start(plugin, pluginStartMs);
      supervision.problem = null;
      supervision.startedAtMs = clock.now();
      onChange();
    });
    work.catch((error: unknown) => {
      log.warn({ plugin: name, error: errorMessage(error) }, "reconciling a plugin failed");
      this.#scheduleRestart(name, `failed to start: ${errorMessage(error)}`);
    });
  }

  #scheduleRestart(name: string, problem: string): void {
    const { clock, log, onChange } = this.#options;
    const supervision = this.#supervised.get(name);
    if (supervision === undefined) return;
    const wasStable =
      supervision.problem === null && clock.now() - supervision.startedAtMs > pluginRestartMsMax;
    const delayMs = wasStable ? 0 : Math.min(supervision.restartDelayMs * 2, pluginRestartMsMax);
    supervision.restartDelayMs = Math.max(delayMs, firstRestartMs);
    supervision.problem = problem;
    supervision.cancelRestart();
    supervision.cancelRestart = clock.wakeAt(after(clock.now(), supervision.restartDelayMs), () =>
      this.#reconcile(name),
    );
    log.warn({ plugin: name, problem }, "restarting a plugin");
    onChange();
  }
}

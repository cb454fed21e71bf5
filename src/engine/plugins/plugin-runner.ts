/**
 * Starts and stops the containers of managed plugins. They exist only in the core, so they outlive
 * the daemon and do not appear in `docker ps`.
 */
import { type Clock, monotonic, sleep } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Plugin } from "../../model/plugin.ts";
import type { NativeContainer } from "../../wire/native.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";
import type { HostFacts } from "../containers/records.ts";
import { pluginStopMs } from "./limits.ts";
import type { PluginStore, PluginTransport } from "./plugin-host.ts";
import { buildPluginSpec } from "./plugin-spec.ts";

const pollMs = 50;
const logFileBytesMax: number = 5 * 1024 * 1024;

export interface PluginRunnerOptions {
  readonly native: NativeCore;
  readonly store: PluginStore;
  readonly transport: PluginTransport;
  readonly host: HostFacts;
  readonly baseLayer: string;
  readonly cgroupParent: string;
  readonly clock: Clock;
}

export class PluginRunner {
  readonly #options: PluginRunnerOptions;

  constructor(options: PluginRunnerOptions) {
    this.#options = options;
  }

  socketPath(plugin: Plugin): string {
    const { socketDirectory } = this.#options.store.paths(plugin);
    return `${socketDirectory}/${plugin.content.config.Interface.Socket}`;
  }

  /** Starts the plugin unless it is running, and waits until it accepts connections. */
  async start(plugin: Plugin, timeoutMs: number): Promise<void> {
    const isRunning = (await this.#queryState(plugin))?.status === "running";
    const leftoverMounts = isRunning ? [] : await this.#run(plugin);
    try {
      await this.#waitForSocket(plugin, timeoutMs);
    } finally {
      // Detach them only now, so that the plugin starts in the same state as under dockerd. rclone
      // 1.60 hangs if it can restore a mount at startup.
      await this.#options.store.detachDisconnected(leftoverMounts);
    }
  }

  async #waitForSocket(plugin: Plugin, timeoutMs: number): Promise<void> {
    const { transport, store } = this.#options;
    const clock = monotonic(this.#options.clock);
    const deadline = clock.now() + timeoutMs;
    while (!(await transport.isListening(this.socketPath(plugin)))) {
      const state = await this.#queryState(plugin);
      const hasExited = state?.status !== "running";
      if (hasExited || clock.now() >= deadline) {
        const reason = hasExited
          ? `it exited with code ${state?.exit?.exitCode ?? "unknown"}`
          : `it did not open the socket ${plugin.content.config.Interface.Socket} within ${timeoutMs / 1000} s`;
        const output = await store.readLogTail(plugin);
        throw failure("internal", output === "" ? reason : `${reason}: ${output}`);
      }
      await sleep(clock, pollMs);
    }
  }

  /** Stops the plugin if it is running, and releases its mounts. */
  async stop(plugin: Plugin): Promise<void> {
    const { native, store } = this.#options;
    const clock = monotonic(this.#options.clock);
    const isRunning = async () => (await this.#queryState(plugin))?.status === "running";
    if (await isRunning()) {
      const deadline = clock.now() + pluginStopMs;
      // The call fails if the plugin has just exited. The deletion below kills it in any other case.
      await native
        .call("kill", { containerId: plugin.id, signal: "SIGTERM", all: false })
        .catch(() => {});
      while (clock.now() < deadline && (await isRunning())) await sleep(clock, pollMs);
    }
    await this.#delete(plugin);
    await store.cleanUpRun(plugin);
  }

  /** Creates and starts the container. Returns the mounts that an earlier run left. */
  async #run(plugin: Plugin): Promise<readonly string[]> {
    const { native, store, host, baseLayer, cgroupParent } = this.#options;
    const paths = store.paths(plugin);
    const bindSource = async (path: string) => {
      await host.requireResponsive(path);
      return await host.bindSource(await store.prepareMountSource(path));
    };
    const spec = await buildPluginSpec(plugin, paths, { ...host, bindSource }, cgroupParent);
    await this.#delete(plugin);
    const leftoverMounts = await store.prepareRun(plugin);
    await native.call("run", {
      containerId: plugin.id,
      spec,
      rootfs: { layers: [baseLayer, ...paths.layers], directory: paths.rootfs, keep: true },
      log: {
        path: paths.log,
        maxSizeBytes: logFileBytesMax,
        maxFiles: 2,
        mode: "non-blocking",
        maxBufferBytes: 1024 * 1024,
        compress: false,
      },
      stdin: "closed",
      consoleSize: null,
      // Docker applies no seccomp profile to plugins either.
      seccomp: "unconfined",
      health: null,
    });
    return leftoverMounts;
  }

  async #delete({ id }: Plugin): Promise<void> {
    await this.#options.native
      .call("delete", { containerId: id, force: true })
      .catch(ignoreMissing);
  }

  #queryState({ id }: Plugin): Promise<NativeContainer | null> {
    return this.#options.native.call("state", { containerId: id }).catch(ignoreMissing);
  }
}

function ignoreMissing(error: unknown): null {
  if (!isNativeError(error, "not-found")) throw error;
  return null;
}

/**
 * Implements `shoald --host-shutdown`. It asks the daemon to stop all containers, and stops them
 * directly if the daemon does not. `shoald --remove-http-proxy` takes only the step for the proxy.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { ProxyFiles } from "../features/http/node/adapters/proxy-files.ts";
import { removeProxy } from "../features/http/node/adapters/remove-proxy.ts";
import { stopTimeoutMs } from "../features/http/node/limits.ts";
import { readChecked, writeCheckedUnsynced } from "../io/files/checked-json.ts";
import { lockDirectory } from "../io/files/directory-lock.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { connectNative, type NativeClient } from "../io/native/client.ts";
import { spawnCore } from "../io/native/core-supervisor.ts";
import { monotonic } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Container } from "../model/container.ts";
import type { NativeContainer } from "../wire/native.ts";
import { isNativeError } from "../wire/native-core.ts";
import { pollUntil } from "../worker/poll.ts";
import { requestShutdown } from "./adapters/init-system/shutdown-socket.ts";
import type { Config } from "./config/config.ts";
import { shutdownGraceMs } from "./host-shutdown.ts";
import { getProxyContainerId } from "./open-http-proxy.ts";

/** The timeout for a response from the native core, and for a container to exit after SIGKILL. */
const replyTimeoutMs = 20_000;
const defaultStop = { stopSignal: "SIGTERM", stopTimeoutSeconds: 10 };

export type DaemonPaths = Pick<Config, "execRoot" | "dataRoot" | "coreBinary" | "cgroupParent">;

/** Records the daemon's paths, because the command does not see the flags that the daemon was started with. */
export async function saveDaemonPaths(config: DaemonPaths): Promise<void> {
  const { execRoot, dataRoot, coreBinary, cgroupParent } = config;
  await writeCheckedUnsynced(join(execRoot, "paths.json"), { dataRoot, coreBinary, cgroupParent });
}

/** Resolves when no container is running. */
export async function shutDownHost(configured: DaemonPaths, log: Log): Promise<void> {
  const { execRoot } = configured;
  const reason = await requestShutdown(execRoot);
  if (reason === null || !hasRunCore(execRoot)) return;
  log.info({ reason }, "stopping any running containers without the daemon");
  const paths = await readDaemonPaths(configured);
  const { dataRoot } = paths;
  const native = await connectCore(paths, log);
  const problems: string[] = [];
  // The proxy goes first, so that its requests end while their tasks still run.
  await removeNodeProxy(paths, native).catch((error: unknown) => {
    problems.push(`the HTTP proxy could not be removed: ${errorMessage(error)}`);
  });

  const exited = new Set<string>();
  native.onEvent((event) => {
    if (event.event === "exit") exited.add(event.containerId);
  });
  const { containers } = await withTimeout(native.call("list", {}), replyTimeoutMs);
  const running = containers.filter(({ status }) => status === "running" || status === "paused");
  const results = await Promise.allSettled(
    running.map(async (container) => {
      const { containerId } = container;
      const stopSettings = await readStopSettings(dataRoot, containerId);
      const exitsWithin = (timeoutMs: number) =>
        pollUntil(monotonic(systemClock), () => exited.has(containerId), timeoutMs);
      await sendSignal(native, container, stopSettings.stopSignal);
      if (await exitsWithin(shutdownGraceMs(stopSettings))) return;
      await sendSignal(native, container, "SIGKILL");
      if (!(await exitsWithin(replyTimeoutMs))) throw new Error("it did not exit after SIGKILL");
    }),
  );
  for (const [index, result] of results.entries()) {
    if (result.status === "fulfilled") continue;
    const { containerId } = running[index] ?? {};
    problems.push(`container ${containerId} did not stop: ${errorMessage(result.reason)}`);
  }
  if (problems.length > 0) throw failure("internal", problems.join("\n"));
  log.info({ stopped: running.length }, "no container is running; the host can shut down");
}

/** Removes the proxy that a stopped daemon has left running. Containers are not affected. */
export async function removeHttpProxy(configured: DaemonPaths, log: Log): Promise<void> {
  const { execRoot } = configured;
  if (!hasRunCore(execRoot) || !existsSync(new ProxyFiles(execRoot).directories.config)) return;
  const paths = await readDaemonPaths(configured);
  // A running daemon would start the proxy again.
  const unlock = await lockDirectory(paths.dataRoot).catch((error: unknown) => {
    const message = `removing the HTTP proxy needs a stopped daemon: ${errorMessage(error)}`;
    throw failure("conflict", message, error);
  });
  await removeNodeProxy(paths, await connectCore(paths, log)).finally(unlock);
}

function hasRunCore(execRoot: string): boolean {
  return existsSync(join(execRoot, "core.sock"));
}

async function readDaemonPaths(configured: DaemonPaths): Promise<DaemonPaths> {
  const saved = await readChecked(join(configured.execRoot, "paths.json")).catch(() => null);
  return { ...configured, ...(saved as DaemonPaths) };
}

async function connectCore(paths: DaemonPaths, log: Log): Promise<NativeClient> {
  const { execRoot, coreBinary, cgroupParent } = paths;
  const socketPath = join(execRoot, "core.sock");
  const core = spawnCore({ binary: coreBinary, execRoot, socketPath, cgroupParent, log });
  await withTimeout(core, replyTimeoutMs);
  const native = connectNative({ socketPath, log });
  await withTimeout(native.ready(), replyTimeoutMs);
  return native;
}

async function removeNodeProxy(paths: DaemonPaths, native: NativeClient): Promise<void> {
  const files = new ProxyFiles(paths.execRoot);
  if (!existsSync(files.directories.config)) return;
  const remove = async () => {
    const engine = (await readChecked(join(paths.dataRoot, "engine-id.json"))) as {
      id: string;
    } | null;
    const id = getProxyContainerId(engine?.id ?? "");
    await removeProxy({ id, native, files, clock: systemClock });
  };
  await withTimeout(remove(), stopTimeoutMs + replyTimeoutMs);
}

async function readStopSettings(
  dataRoot: string,
  containerId: string,
): Promise<Pick<Container, keyof typeof defaultStop>> {
  const read = readChecked(join(dataRoot, "containers", containerId, "config.json"));
  const record = await withTimeout(read, replyTimeoutMs).catch(() => null);
  return (record as Container | null) ?? defaultStop;
}

async function sendSignal(
  native: NativeClient,
  { containerId, status }: NativeContainer,
  signal: string,
): Promise<void> {
  try {
    const all = signal === "SIGKILL";
    await withTimeout(native.call("kill", { containerId, signal, all }), replyTimeoutMs);
    // A paused process handles the signal only once it is resumed.
    if (status === "paused")
      await withTimeout(native.call("resume", { containerId }), replyTimeoutMs);
  } catch (error) {
    // The container has already exited, which its exit event reports.
    if (!isNativeError(error, "not-found") && !isNativeError(error, "conflict")) throw error;
  }
}

function withTimeout<T>(work: Promise<T>, timeoutMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const message = `the native core did not respond for ${timeoutMs / 1_000} seconds`;
    const timer = setTimeout(() => reject(failure("unavailable", message)), timeoutMs);
    void work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

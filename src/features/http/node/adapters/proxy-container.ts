/**
 * Runs the host's HAProxy in a container without privileges. The container exists only in the core,
 * so it outlives the daemon and does not appear in `docker ps`.
 */
import { realpath, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { HostFacts } from "../../../../engine/containers/records.ts";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { readText } from "../../../../io/host/read.ts";
import { type Clock, monotonic, sleep } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { resolveHiddenPaths } from "../../../../model/hidden-paths.ts";
import type { NativeContainer, NativeLog } from "../../../../wire/native.ts";
import { isNativeError, type NativeCore } from "../../../../wire/native-core.ts";
import type { OciMount, OciSpec } from "../../../../wire/oci.ts";
import { accessLogBytesMax, accessLogFilesMax } from "../../model/proxy.ts";
import { haproxyArguments } from "./haproxy.ts";
import { type ProxyDirectories, proxyUserId } from "./proxy-files.ts";

/** The parts of the host that a dynamically linked program needs. */
const hostPaths = ["/usr", "/lib", "/lib64", "/etc/ld.so.cache"];
export const innerSocketDirectory = "/run/proxy";
const stopPollMs = 50;
/** The kernel ends tasks before the proxy when memory runs out. */
const oomScoreAdj = -900;

export interface ProxyContainerOptions {
  readonly id: string;
  readonly native: NativeCore;
  readonly host: Pick<HostFacts, "exists" | "openFilesMax" | "thermalThrottlePaths">;
  readonly directories: ProxyDirectories;
  readonly logPath: string;
  readonly baseLayer: string;
  readonly cgroupParent: string;
  readonly clock: Clock;
}

export interface Program {
  readonly path: string;
  /** Changes when the package manager replaces the program or any library. */
  readonly stamp: string;
}

/** Throws if HAProxy is not installed. */
export async function findProgram(): Promise<Program> {
  const directories = [...(process.env["PATH"] ?? "").split(":"), "/usr/sbin"];
  for (const directory of directories.filter((item) => item.startsWith("/"))) {
    const path = await realpath(join(directory, "haproxy")).catch(() => null);
    if (path === null) continue;
    const files = await Promise.all([stat(path), stat("/etc/ld.so.cache").catch(() => null)]);
    return { path, stamp: `the program files ${files.map((file) => file?.ctimeMs).join(" ")}` };
  }
  throw failure("unavailable", "HAProxy is not installed; install the package haproxy");
}

/** Returns true if new interfaces get IPv6. */
export function hostHasIpv6(): boolean {
  return readText("/proc/sys/net/ipv6/conf/default/disable_ipv6")?.trim() === "0";
}

export class ProxyContainer {
  readonly #options: ProxyContainerOptions;

  constructor(options: ProxyContainerOptions) {
    this.#options = options;
  }

  /** Returns null if the container does not exist. */
  state(): Promise<NativeContainer | null> {
    const { native, id } = this.#options;
    return native.call("state", { containerId: id }).catch(ignoreMissing);
  }

  async isRunning(): Promise<boolean> {
    return (await this.state())?.status === "running";
  }

  /** Creates the container, so that its networks can be attached before it starts. */
  async create(program: Program): Promise<void> {
    const { native, id, baseLayer, directories, logPath } = this.#options;
    const spec = await this.#buildSpec(program);
    const create = (log: NativeLog | null) =>
      native.call("create", {
        containerId: id,
        spec,
        rootfs: { layers: [baseLayer], directory: directories.rootfs },
        log,
        stdin: "closed",
        consoleSize: null,
        seccomp: "default",
        health: null,
      });
    const log: NativeLog = {
      path: logPath,
      maxSizeBytes: accessLogBytesMax,
      maxFiles: accessLogFilesMax,
      mode: "non-blocking",
      maxBufferBytes: 4 * 1024 * 1024,
      compress: false,
    };
    // Serving matters more than the access log, which a full or read-only disk prevents.
    await makeDirectories(dirname(logPath), 0o700)
      .then(() => create(log))
      .catch(() => create(null));
  }

  async start(): Promise<void> {
    await this.#options.native.call("start", { containerId: this.#options.id });
  }

  remove(timeoutMs = 0): Promise<void> {
    return removeProxyContainer(this.#options, timeoutMs);
  }

  async #buildSpec({ path }: Program): Promise<OciSpec> {
    const { id, host, directories, cgroupParent } = this.#options;
    const restricted = ["nosuid", "nodev"];
    const bind = (source: string, destination: string, ...options: string[]): OciMount => ({
      destination,
      type: "bind",
      source,
      options: ["bind", ...restricted, ...options],
    });
    const mounts: OciMount[] = [
      { destination: "/proc", type: "proc", source: "proc", options: [...restricted, "noexec"] },
      { destination: "/dev", type: "tmpfs", source: "tmpfs", options: ["nosuid", "mode=755"] },
      bind(directories.config, "/proxy", "ro", "noexec"),
      bind(directories.sockets, innerSocketDirectory, "noexec"),
    ];
    const prefix = dirname(dirname(path));
    const programPaths = path.startsWith("/usr/") ? [] : [prefix === "/" ? path : prefix];
    for (const source of [...hostPaths, ...programPaths]) {
      if (await host.exists(source)) mounts.push(bind(await realpath(source), source, "ro"));
    }
    const hidden = resolveHiddenPaths(undefined, []);
    const openFilesMax = await host.openFilesMax();
    return {
      ociVersion: "1.2.0",
      process: {
        terminal: false,
        user: { uid: proxyUserId, gid: proxyUserId, additionalGids: [] },
        args: [path, ...haproxyArguments(innerSocketDirectory)],
        env: [],
        cwd: "/proxy",
        capabilities: { bounding: [], effective: [], permitted: [], inheritable: [], ambient: [] },
        rlimits: [{ type: "RLIMIT_NOFILE", hard: openFilesMax, soft: openFilesMax }],
        noNewPrivileges: true,
        oomScoreAdj,
      },
      root: { path: "rootfs", readonly: true },
      hostname: "proxy",
      mounts,
      annotations: {},
      linux: {
        namespaces: ["mount", "uts", "network", "pid", "ipc"].map((type) => ({ type, path: null })),
        resources: { memory: null, cpu: null, pids: null },
        cgroupsPath: `/${[...cgroupParent.split("/").filter(Boolean), id].join("/")}`,
        maskedPaths: hidden.masked,
        readonlyPaths: hidden.readonly,
        sysctl: {
          "net.ipv4.ip_unprivileged_port_start": "0",
          // A request to a node that has lost power fails after 25 s instead of 15 minutes.
          "net.ipv4.tcp_retries2": "6",
        },
      },
    };
  }
}

/** Lets the open requests finish for at most `timeoutMs`, and deletes the container. */
export async function removeProxyContainer(
  options: Pick<ProxyContainerOptions, "id" | "native" | "clock">,
  timeoutMs: number,
): Promise<void> {
  const { native, id: containerId } = options;
  const clock = monotonic(options.clock);
  const deadline = clock.now() + timeoutMs;
  const isRunning = async () =>
    (await native.call("state", { containerId }).catch(ignoreMissing))?.status === "running";
  if (timeoutMs > 0) {
    // The call fails if the proxy has exited. The deletion kills it in any other case.
    await native.call("kill", { containerId, signal: "SIGUSR1", all: false }).catch(() => {});
    while (clock.now() < deadline && (await isRunning())) await sleep(clock, stopPollMs);
  }
  await native.call("delete", { containerId, force: true }).catch(ignoreMissing);
}

function ignoreMissing(error: unknown): null {
  if (!isNativeError(error, "not-found")) throw error;
  return null;
}

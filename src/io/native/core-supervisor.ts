/**
 * Keeps `shoal-core serve` running. The core is detached so that it outlives the daemon, and it is
 * restarted when it exits or stops responding.
 */
import { spawn } from "node:child_process";
import {
  closeSync,
  fstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { connect, type Socket } from "node:net";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import { execute } from "../programs/execute.ts";
import { connectNative } from "./client.ts";
import { startWatchdog } from "./core-watchdog.ts";

/**
 * The initial delay before an exited core is restarted. It doubles up to the maximum while starts
 * keep failing.
 */
const restartMsMin = 10;
const restartMsMax = 250;
/** The backoff resets after a core has run for this long. */
const backoffResetMs = 1_000;
/**
 * How long a newly started core may take to respond. On a busy, emulated CPU this can take half a
 * minute.
 */
const startTimeoutMs = 120_000;
const holdLookupsTimeoutMs = 30_000;
/**
 * How long to keep waiting after the new core exits. It may have exited because a core from the
 * previous daemon is still starting.
 */
const previousCoreWaitMs = 3_000;
/**
 * The initial and maximum intervals for polling a starting core. The interval grows because polling
 * takes CPU time from a slow core.
 */
const startPollMsMin = 5;
const startPollMsMax = 100;
/** How long a core from another build may take to exit. */
const stopTimeoutMs = 10_000;

export interface CoreOptions {
  /** The path of the shoal-core binary. */
  readonly binary: string;
  readonly execRoot: string;
  readonly socketPath: string;
  /** The parent cgroup of containers, as a path `/NAME` in each cgroup hierarchy. */
  readonly cgroupParent: string;
  readonly probeIntervalMs?: number;
  readonly log: Log;
}
export interface CoreSupervisor {
  /** Stops supervising. The core and its containers keep running. */
  close(): void;
}

/**
 * Starts a core unless one is already running, and restarts it whenever it exits. A running core
 * whose binary has been replaced by an upgrade is stopped first. Its containers keep running, and
 * the new core adopts them. Resolves when the core responds. If the core cannot be started, rejects
 * with an error that says what to check.
 */
export async function spawnCore(options: CoreOptions): Promise<CoreSupervisor> {
  const supervisor = new ProcessSupervisor(options);
  await supervisor.start();
  return supervisor;
}

class ProcessSupervisor implements CoreSupervisor {
  readonly #options: CoreOptions;
  #timer: NodeJS.Timeout | null = null;
  #restartDelayMs = restartMsMin;
  #startedAt = 0;
  #watchSocket: Socket | null = null;
  #closed = false;

  constructor(options: CoreOptions) {
    this.#options = options;
  }

  async start(): Promise<void> {
    let socket = await tryConnect(this.#options.socketPath);
    if (socket !== null && !this.#isCurrentBuild()) {
      await this.#stopCore(socket);
      socket = null;
    }
    this.#watch(socket ?? (await this.#launch()));
  }

  close(): void {
    this.#closed = true;
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#watchSocket?.destroy();
  }

  /** Watches the core through its own connection, which closes as soon as the core exits. */
  #watch(socket: Socket | null): void {
    this.#watchSocket = socket;
    if (this.#closed || socket === null) return void socket?.destroy();
    socket.unref();
    startWatchdog(socket, { ...this.#options, pidPath: this.#pidPath });
    socket.on("error", (error) =>
      this.#options.log.debug(
        { error: errorMessage(error) },
        "connection for watching the native core failed",
      ),
    );
    socket.once("close", () => this.#scheduleRestart());
  }

  #scheduleRestart(): void {
    if (this.#closed) return;
    if (performance.now() - this.#startedAt > backoffResetMs) this.#restartDelayMs = restartMsMin;
    const delayMs = this.#restartDelayMs;
    this.#restartDelayMs = Math.min(this.#restartDelayMs * 2, restartMsMax);
    this.#timer = setTimeout(() => {
      this.start().catch((error: unknown) => {
        this.#options.log.error({ error: errorMessage(error) }, "starting the native core failed");
        this.#scheduleRestart();
      });
    }, delayMs);
  }

  /**
   * Returns true if the running core was started from the current binary. Earlier releases did not
   * record the binary.
   */
  #isCurrentBuild(): boolean {
    try {
      return readFileSync(this.#buildPath, "utf8") === buildFingerprint(this.#options.binary);
    } catch {
      return false;
    }
  }

  get #buildPath(): string {
    return join(this.#options.execRoot, "core.build");
  }

  get #pidPath(): string {
    return join(this.#options.execRoot, "core.pid");
  }

  async #stopCore(socket: Socket): Promise<void> {
    const { log, socketPath } = this.#options;
    log.info({}, "the running native core is from another build; replacing it");
    const closed = new Promise<void>((resolve) => socket.once("close", () => resolve()));
    socket.on("error", () => {}).resume();
    const native = connectNative({ socketPath, log });
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<never>((_, reject) => {
      const reason = `stopping the native core at ${socketPath}: it is still running after ${stopTimeoutMs / 1000} s; stop the process "shoal-core serve" manually, which does not affect running containers`;
      timer = setTimeout(() => reject(failure("unavailable", reason)), stopTimeoutMs);
    });
    try {
      await Promise.race([native.ready(), timeout]);
      await Promise.race([this.#holdLookups(native), timeout]);
      // The core may exit before it sends the response.
      await native.call("shutdown", {}).catch(() => {});
      await Promise.race([closed, timeout]);
    } finally {
      clearTimeout(timer);
      native.close();
    }
  }

  /**
   * Keeps containers' DNS lookups from failing during an upgrade. When a core from Shoal's first
   * release exits, DNS queries are refused until the new core runs. After this call, clients retry
   * their queries instead of failing.
   */
  async #holdLookups(native: NativeCore): Promise<void> {
    const { binary, log } = this.#options;
    try {
      const { containers } = await native.call("list", {});
      const paths = containers.filter(({ pid }) => pid > 0).map(({ pid }) => `/proc/${pid}/ns/net`);
      if (paths.length === 0) return;
      const args = ["hold-lookups", ...paths];
      const { problem } = await execute(binary, args, { timeoutMs: holdLookupsTimeoutMs });
      if (problem !== null) throw failure("internal", `${binary} hold-lookups: ${problem}`);
    } catch (error) {
      log.warn({ error: errorMessage(error) }, "name lookups may fail until the new core runs");
    }
  }

  async #launch(): Promise<Socket | null> {
    const { binary, execRoot, socketPath, cgroupParent, log } = this.#options;
    const root = join(execRoot, "core");
    mkdirSync(root, { recursive: true, mode: 0o700 });
    mkdirSync(dirname(socketPath), { recursive: true, mode: 0o700 });
    writeBuildFingerprint(this.#buildPath, binary);
    const logPath = join(execRoot, "core.log");
    const output = openSync(logPath, "a", 0o600);
    const logStart = fstatSync(output).size;
    let exitReason: string | null = null;
    let pid: number | undefined;
    let deadline = performance.now() + startTimeoutMs;
    try {
      const child = spawn(
        binary,
        ["serve", "--root", root, "--socket", socketPath, "--cgroup-parent", cgroupParent],
        { detached: true, stdio: ["ignore", output, output] },
      );
      child.once("error", (error) => {
        exitReason = errorMessage(error);
        deadline = 0;
      });
      child.once("exit", (code, signal) => {
        exitReason = `it exited with ${signal ?? `code ${code}`}`;
        deadline = Math.min(deadline, performance.now() + previousCoreWaitMs);
      });
      child.unref();
      pid = child.pid;
      log.info({ pid: pid ?? 0 }, "native core started");
    } finally {
      closeSync(output);
    }
    this.#startedAt = performance.now();
    for (let pollMs = startPollMsMin; ; pollMs = Math.min(pollMs * 1.2, startPollMsMax)) {
      const isPastDeadline = performance.now() > deadline;
      const socket = await tryConnect(socketPath);
      if (socket !== null && exitReason === null) writePid(this.#pidPath, pid);
      if (socket !== null || this.#closed) return socket;
      if (isPastDeadline) {
        const reason = exitReason ?? `no response at ${socketPath} within ${startTimeoutMs} ms`;
        const lastLogLine = exitReason === null ? "" : lastLine(logPath, logStart);
        const detail =
          lastLogLine || `see ${logPath}, and check that script/setup has built the binary`;
        throw failure("unavailable", `starting ${binary}: ${reason}; ${detail}`);
      }
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
  }
}

/**
 * Returns the last line that the core wrote to its log after the offset `start`, or an empty
 * string.
 */
function lastLine(logPath: string, start: number): string {
  try {
    return readFileSync(logPath).subarray(start).toString().trim().split("\n").at(-1) ?? "";
  } catch {
    // The caller then refers to the log file instead.
    return "";
  }
}

/**
 * Returns a string that identifies a build of the binary. It changes when an installation replaces
 * the file.
 */
function buildFingerprint(binary: string): string {
  const { dev, ino, size, mtimeMs } = statSync(binary);
  return `${dev} ${ino} ${size} ${mtimeMs}\n`;
}

function writeBuildFingerprint(path: string, binary: string): void {
  try {
    writeFileSync(path, buildFingerprint(binary));
  } catch {
    // A missing binary is reported by the start itself. Without this file, the next daemon merely
    // restarts the core, which is harmless.
  }
}

function writePid(path: string, pid: number | undefined): void {
  try {
    writeFileSync(path, `${pid}\n`);
  } catch {
    // The core must also start on a full disk. The watchdog then only reports that it hangs.
  }
}

/** Connects to the socket. Returns null if nothing is listening. */
function tryConnect(socketPath: string): Promise<Socket | null> {
  return new Promise((resolve) => {
    const socket = connect(socketPath);
    socket.once("connect", () => resolve(socket));
    socket.once("error", () => resolve(null));
  });
}

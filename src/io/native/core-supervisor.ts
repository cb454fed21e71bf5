/** Keeps a resident `shoal-core serve` running: detached, so that it outlives this process; started again when it is gone. */
import { execFile, spawn } from "node:child_process";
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
import { promisify } from "node:util";
import type { NativeCore } from "../../engine/native-core.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { connectNative } from "./client.ts";

/** First wait before a core that ended is started again; doubles up to the maximum while starts fail. */
const restartMsMin = 10;
const restartMsMax = 250;
/** A core that lived so long failed for a new reason: the wait begins anew. */
const settledMs = 1_000;
/** How long a started core may take to answer while it lives: on an emulated processor that is busy, half a minute. */
const startTimeoutMs = 120_000;
/** How long after its end another core may take to answer: one that the daemon before us had started keeps ours away. */
const otherStartMs = 3_000;
/** Between two looks whether it answers yet: the first, and the longest, as looks take time from a core that starts slowly. */
const startPollMsMin = 5;
const startPollMsMax = 100;
/** How long a core of another build may take to end. */
const endTimeoutMs = 10_000;

export interface CoreOptions {
  /** Path of shoal-core. */
  readonly binary: string;
  readonly execRoot: string;
  readonly socketPath: string;
  /** `/NAME` under each cgroup hierarchy. */
  readonly cgroupParent: string;
  readonly log: Log;
}
export interface CoreSupervisor {
  /** Stops watching; the core itself goes on, with its containers. */
  close(): void;
}

/**
 * Starts a core unless one answers, and keeps doing so. A core whose program has been replaced since, by an upgrade, ends first: its
 * containers go on, and ours finds them. Resolves when it answers; rejects with what to do when it cannot be started. */
export async function spawnCore(options: CoreOptions): Promise<CoreSupervisor> {
  const supervisor = new ProcessSupervisor(options);
  await supervisor.start();
  return supervisor;
}

class ProcessSupervisor implements CoreSupervisor {
  readonly #options: CoreOptions;
  #timer: NodeJS.Timeout | null = null;
  #waitMs = restartMsMin;
  #startedAt = 0;
  #watched: Socket | null = null;
  #closed = false;

  constructor(options: CoreOptions) {
    this.#options = options;
  }

  async start(): Promise<void> {
    let socket = await connected(this.#options.socketPath);
    if (socket !== null && !this.#isOfThisBuild()) {
      await this.#endCore(socket);
      socket = null;
    }
    this.#watch(socket ?? (await this.#launch()));
  }

  close(): void {
    this.#closed = true;
    if (this.#timer !== null) clearTimeout(this.#timer);
    this.#watched?.destroy();
  }

  /** An idle connection ends with the core: no polling, and no moment lost. */
  #watch(socket: Socket | null): void {
    this.#watched = socket;
    if (this.#closed || socket === null) return void socket?.destroy();
    socket.unref();
    // Data on this connection is not for us, but unread it would fill the socket.
    socket.resume();
    socket.on("error", (error) =>
      this.#options.log.debug({ error: errorMessage(error) }, "native core watch broke"),
    );
    socket.once("close", () => this.#revive());
  }

  #revive(): void {
    if (this.#closed) return;
    if (performance.now() - this.#startedAt > settledMs) this.#waitMs = restartMsMin;
    const waitMs = this.#waitMs;
    this.#waitMs = Math.min(this.#waitMs * 2, restartMsMax);
    this.#timer = setTimeout(() => {
      this.start().catch((error: unknown) => {
        this.#options.log.error({ error: errorMessage(error) }, "starting the native core failed");
        this.#revive();
      });
    }, waitMs);
  }

  /** Whether the core was started from the program that is there today. Earlier releases did not write down from which. */
  #isOfThisBuild(): boolean {
    try {
      return readFileSync(this.#buildPath, "utf8") === buildOf(this.#options.binary);
    } catch {
      return false;
    }
  }

  get #buildPath(): string {
    return join(this.#options.execRoot, "core.build");
  }

  async #endCore(socket: Socket): Promise<void> {
    const { log, socketPath } = this.#options;
    log.info({}, "the native core is of another build: ending it, to start ours");
    const ended = new Promise<void>((resolve) => socket.once("close", () => resolve()));
    socket.on("error", () => {}).resume();
    const native = connectNative({ socketPath, log });
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      const why = `ending the native core at ${socketPath}: it still runs after ${endTimeoutMs / 1000} s; end the process "shoal-core serve" by hand, containers go on`;
      timer = setTimeout(() => reject(failure("unavailable", why)), endTimeoutMs);
    });
    try {
      await Promise.race([native.ready(), late]);
      await Promise.race([this.#holdLookups(native), late]);
      // Its end may cut the answer off.
      await native.call("shutdown", {}).catch(() => {});
      await Promise.race([ended, late]);
    } finally {
      clearTimeout(timer);
      native.close();
    }
  }

  /** A core of the first release leaves its containers' name lookups to be refused when it ends; with this they are asked again. */
  async #holdLookups(native: NativeCore): Promise<void> {
    const { binary, log } = this.#options;
    try {
      const { containers } = await native.call("list", {});
      const paths = containers.filter(({ pid }) => pid > 0).map(({ pid }) => `/proc/${pid}/ns/net`);
      if (paths.length > 0) await promisify(execFile)(binary, ["hold-lookups", ...paths]);
    } catch (error) {
      log.warn({ error: errorMessage(error) }, "name lookups may fail until the new core runs");
    }
  }

  async #launch(): Promise<Socket | null> {
    const { binary, execRoot, socketPath, cgroupParent, log } = this.#options;
    const root = join(execRoot, "core");
    mkdirSync(root, { recursive: true, mode: 0o700 });
    mkdirSync(dirname(socketPath), { recursive: true, mode: 0o700 });
    writeBuild(this.#buildPath, binary);
    const logPath = join(execRoot, "core.log");
    const output = openSync(logPath, "a", 0o600);
    const logStart = fstatSync(output).size;
    let ended: string | null = null;
    let deadline = performance.now() + startTimeoutMs;
    try {
      const child = spawn(
        binary,
        ["serve", "--root", root, "--socket", socketPath, "--cgroup-parent", cgroupParent],
        { detached: true, stdio: ["ignore", output, output] },
      );
      child.once("error", (error) => {
        ended = errorMessage(error);
        deadline = 0;
      });
      child.once("exit", (code, signal) => {
        ended = `it ended with ${signal ?? `code ${code}`}`;
        deadline = Math.min(deadline, performance.now() + otherStartMs);
      });
      child.unref();
      log.info({ pid: child.pid ?? 0 }, "native core started");
    } finally {
      closeSync(output);
    }
    this.#startedAt = performance.now();
    for (let pollMs = startPollMsMin; ; pollMs = Math.min(pollMs * 1.2, startPollMsMax)) {
      const isLate = performance.now() > deadline;
      const socket = await connected(socketPath);
      if (socket !== null || this.#closed) return socket;
      if (isLate) {
        const why = ended ?? `no answer at ${socketPath} in ${startTimeoutMs} ms`;
        const reported = ended === null ? "" : lastLine(logPath, logStart);
        const detail = reported || `see ${logPath}, and that script/setup has built it`;
        throw failure("unavailable", `starting ${binary}: ${why}; ${detail}`);
      }
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
  }
}

/** Returns the last line that the core wrote to its log after the offset `start`, or "". */
function lastLine(logPath: string, start: number): string {
  try {
    return readFileSync(logPath).subarray(start).toString().trim().split("\n").at(-1) ?? "";
  } catch {
    // The caller then refers to the log file instead.
    return "";
  }
}

/** Tells two builds of a program apart: an installation replaces the file. */
function buildOf(binary: string): string {
  const { dev, ino, size, mtimeMs } = statSync(binary);
  return `${dev} ${ino} ${size} ${mtimeMs}\n`;
}

function writeBuild(path: string, binary: string): void {
  try {
    writeFileSync(path, buildOf(binary));
  } catch {
    // The start itself says that there is no such program; without the file the next daemon starts another core, which loses nothing.
  }
}

/** A connection to whatever listens at the socket; null when nothing does. */
function connected(socketPath: string): Promise<Socket | null> {
  return new Promise((resolve) => {
    const socket = connect(socketPath);
    socket.once("connect", () => resolve(socket));
    socket.once("error", () => resolve(null));
  });
}

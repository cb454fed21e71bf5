/**
 * Runs file operations in one helper process for each file system. A call to a file system that
 * hangs cannot be canceled: it would occupy one of the daemon's four file threads, and keep the
 * daemon from exiting.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { failure, type ShoalError } from "../../lib/errors.ts";
import { describeSpawnError } from "../programs/execute.ts";
import type { FileSystem } from "./mount-table.ts";

/** How long a call waits. Until that call returns, further calls to its file system fail at once. */
export const fileSystemWaitMs = 10_000;
/** A helper that has not been used for this long is killed. */
const idleMs = 5_000;
/** A blocked helper is killed after this long, in case its call is lost although others would work. */
const blockedMs = 60_000;
/** After a blocked helper was killed, the next one has this long to confirm the hang. */
const confirmationMs = 30_000;
/**
 * @limit Containers: File systems of mounts that a node accesses at once. Those that [do not
 * respond](node-conditions.md#when-a-mount-stops-responding) count too. Further tasks wait.
 *
 * The maximum number of helpers, including those that are blocked in the kernel.
 */
export const helpersMax = 64;

/** A function of node:fs/promises, `entries`, `isEmpty`, or `size`, which adds up the files below a directory. */
export type Operation =
  | "entries"
  | "isEmpty"
  | "lchown"
  | "lstat"
  | "mkdir"
  | "readdir"
  | "readFile"
  | "readlink"
  | "size"
  | "statfs"
  | "writeFile";

/** A reply with only an ID reports progress. */
interface Reply {
  readonly id: number;
  readonly result?: { readonly value?: unknown };
  readonly error?: { readonly message: string };
}

/** The helper kills itself, because a normal exit would wait for its blocked threads. */
const program = `
const fs = require("node:fs/promises");
process.title = "shoal-files";
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
async function size(root, onProgress) {
  const [pending, seen] = [[root], new Set()];
  let [bytes, count] = [0, 0];
  while (pending.length > 0) {
    const directory = pending.pop();
    for await (const { name } of await fs.opendir(directory).catch(() => [])) {
      const stats = await fs.lstat(directory + "/" + name).catch(() => null);
      if (count++ % 16 === 0) onProgress();
      if (stats?.isDirectory()) pending.push(directory + "/" + name);
      if (!stats?.isFile() || seen.has(stats.dev + " " + stats.ino)) continue;
      if (stats.nlink > 1) seen.add(stats.dev + " " + stats.ino);
      bytes += stats.size;
    }
  }
  return bytes;
}
async function entries(path, entriesMax) {
  const found = [];
  for await (const entry of await fs.opendir(path)) {
    if (found.push({ name: entry.name, isDirectory: entry.isDirectory() }) >= entriesMax) break;
  }
  return found;
}
async function isEmpty(path) {
  for await (const entry of await fs.opendir(path)) return false;
  return true;
}
process.on("message", async ({ id, operation, args }) => {
  try {
    const own = { entries, isEmpty, size: (root) => size(root, () => process.send({ id })) };
    const value = await (own[operation] ?? fs[operation])(...args);
    process.send({ id, result: { value } });
  } catch (error) {
    process.send({ id, error: { ...error, message: error.message } });
  }
});`;

/** The helpers whose process has not exited, keyed by the device number of their file system. */
const helpers = new Map<string, FileHelper>();
/** The blocked helpers that were killed recently, and whose file system has not responded since. */
const killedHelpers = new Map<string, FileHelper>();

/**
 * Rejects with Node's error if the operation fails, and with "unavailable" if the file system does
 * not respond. `subject` is the path that the error names.
 */
export async function runInHelper(
  fileSystem: FileSystem,
  subject: string,
  operation: Operation,
  args: readonly unknown[],
): Promise<unknown> {
  await helpers.get(fileSystem.device)?.ending;
  let helper = helpers.get(fileSystem.device);
  if (helper === undefined) {
    if (helpers.size >= helpersMax) {
      throw waitError(subject, `${helpersMax} other file systems are busy or not responding`);
    }
    helper = new FileHelper(fileSystem);
    helpers.set(fileSystem.device, helper);
  }
  return await helper.run(fileSystem, subject, operation, args);
}

/** Returns the file systems on which a call has missed its deadline. */
export function hungFileSystems(): readonly FileSystem[] {
  const blocked = [...killedHelpers, ...helpers].filter(([, { isBlocked }]) => isBlocked);
  return [...new Map(blocked).values()].map(({ fileSystem }) => fileSystem);
}

interface Call {
  readonly timer: NodeJS.Timeout;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: Error) => void;
  readonly subject: string;
}

class FileHelper {
  /** That of the last call, because a new mount can get the device number of an earlier one. */
  fileSystem: FileSystem;
  /** Set once the process has been killed. It resolves when the process exits or fails to. */
  ending: Promise<void> | null = null;
  readonly #child: ChildProcess;
  readonly #calls = new Map<number, Call>();
  /** The calls that have missed their deadline and have still not returned. */
  readonly #overdueIds = new Set<number>();
  #endTimer: NodeJS.Timeout | undefined;
  #nextId = 0;

  constructor(fileSystem: FileSystem) {
    this.fileSystem = fileSystem;
    this.#child = spawn(process.execPath, ["-e", program], {
      argv0: "shoal-files",
      cwd: "/",
      env: {},
      stdio: ["ignore", "ignore", "ignore", "ipc"],
    });
    this.#child.on("message", (reply: Reply) => this.#handleReply(reply));
    this.#child.on("error", (error) => this.#handleExit(describeSpawnError(error)));
    this.#child.on("exit", () => this.#handleExit("it has exited"));
    this.#child.unref();
    this.#child.channel?.unref();
  }

  get isBlocked(): boolean {
    return this.#overdueIds.size > 0;
  }

  run(
    fileSystem: FileSystem,
    subject: string,
    operation: Operation,
    args: readonly unknown[],
  ): Promise<unknown> {
    const hangError = () => waitError(subject, describeHang(fileSystem));
    if (this.isBlocked || this.ending !== null) return Promise.reject(hangError());
    this.fileSystem = fileSystem;
    const id = this.#nextId++;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#calls.delete(id);
        this.#overdueIds.add(id);
        this.#scheduleEnd();
        reject(hangError());
      }, fileSystemWaitMs);
      this.#calls.set(id, { timer, resolve, reject, subject });
      // A process that could not be started has no channel, and reports an error event instead.
      if (this.#child.connected) this.#child.send({ id, operation, args }, () => {});
    });
  }

  #handleReply({ id, result, error }: Reply): void {
    this.#overdueIds.delete(id);
    killedHelpers.delete(this.fileSystem.device);
    this.#scheduleEnd();
    const call = this.#calls.get(id);
    if (call === undefined) return;
    if (result === undefined && error === undefined) return void call.timer.refresh();
    clearTimeout(call.timer);
    this.#calls.delete(id);
    if (error === undefined) call.resolve(result?.value);
    else call.reject(Object.assign(new Error(error.message), error));
  }

  #scheduleEnd(): void {
    clearTimeout(this.#endTimer);
    const delayMs = this.isBlocked ? blockedMs : idleMs;
    this.#endTimer = setTimeout(() => this.#endIfIdle(), delayMs).unref();
  }

  #endIfIdle(): void {
    if (this.#calls.size > 0 || this.ending !== null) return;
    this.#child.kill("SIGKILL");
    if (this.isBlocked) {
      const { device } = this.fileSystem;
      killedHelpers.set(device, this);
      setTimeout(() => killedHelpers.delete(device), confirmationMs).unref();
    }
    this.ending = new Promise((resolve) => {
      const timer = setTimeout(resolve, 1_000);
      this.#child.once("exit", () => {
        clearTimeout(timer);
        resolve();
      });
    });
  }

  #handleExit(reason: string): void {
    clearTimeout(this.#endTimer);
    if (helpers.get(this.fileSystem.device) === this) helpers.delete(this.fileSystem.device);
    for (const { timer, reject, subject } of this.#calls.values()) {
      clearTimeout(timer);
      reject(waitError(subject, `the process that accesses its file system failed: ${reason}`));
    }
    this.#calls.clear();
  }
}

function describeHang({ point, type }: FileSystem): string {
  return `the ${type} file system at ${point} is not responding; restore its server or device, or unmount it`;
}

function waitError(subject: string, reason: string): ShoalError {
  return failure("unavailable", `waiting for ${subject}: ${reason}`);
}

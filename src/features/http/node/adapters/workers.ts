/**
 * Finds and commands HAProxy's worker processes. Each configuration gives its worker a socket of its
 * own, so that the worker stays reachable while the master is busy with the next configuration.
 */
import { createHash } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { listDirectory } from "../../../../io/files/own-files.ts";
import { failure } from "../../../../lib/errors.ts";
import { type Processes, parseProcesses } from "../commands.ts";
import { masterTimeoutMs } from "../limits.ts";
import { masterSocketName, sendCommand } from "./command-socket.ts";

export interface Worker {
  readonly pid: number;
  /** Null if only the master reaches it, because it was replaced or an earlier release started it. */
  readonly socket: string | null;
}

const socketPattern = /^worker-(\d+)-\w+\.sock$/;

export class Workers {
  readonly #directory: string;

  constructor(socketDirectory: string) {
    this.#directory = socketDirectory;
  }

  /** Returns the worker that accepts new connections. */
  async findCurrent(): Promise<Worker> {
    // The first round misses both workers if one takes over from the other meanwhile.
    const worker = (await this.#findListener()) ?? (await this.#findListener());
    if (worker !== null) return worker;
    // An earlier release has started the worker.
    const { workers = [] } = (await this.listProcesses(masterTimeoutMs)) ?? {};
    if (workers[0] === undefined) throw noAnswer();
    return { pid: workers[0], socket: null };
  }

  async #findListener(): Promise<Worker | null> {
    const sockets = await this.#listSockets();
    for (const [index, socket] of sockets.entries()) {
      const pid = await this.identify(socket);
      if (pid === null) continue;
      await this.#remove(sockets.slice(index + 1));
      return { pid, socket };
    }
    return null;
  }

  /** Returns the process ID of the worker that listens on the socket, or null if none does. */
  async identify(socket: string): Promise<number | null> {
    const output = await sendCommand(this.#directory, socket, "show info").catch(
      (error: NodeJS.ErrnoException) => (isClosed(error) ? "" : Promise.reject(error)),
    );
    const [, pid] = /^Pid: (\d+)$/m.exec(output) ?? [];
    return pid === undefined ? null : Number(pid);
  }

  /** Returns null if the master does not answer, which it cannot while it loads a configuration. */
  async listProcesses(timeoutMs?: number): Promise<Processes | null> {
    const output = sendCommand(this.#directory, masterSocketName, "show proc", timeoutMs);
    return parseProcesses(await output.catch(() => ""));
  }

  /** Returns the socket for the worker of a new configuration. */
  async nameSocket(fixedPart: string): Promise<string> {
    const [newest = ""] = await this.#listSockets();
    return `worker-${getGeneration(newest) + 1}${toSuffix(fixedPart)}`;
  }

  async removeSockets(): Promise<void> {
    await this.#remove(await this.#listSockets());
  }

  /** Does not wait, because the answer differs between versions, and can take as long as the reload. */
  requestReload(): void {
    sendCommand(this.#directory, masterSocketName, "reload").catch(() => {});
  }

  send({ pid, socket }: Worker, command: string): Promise<string> {
    if (socket !== null) return sendCommand(this.#directory, socket, command);
    const relayed = command.includes("<<") ? `@!${pid} ${command}` : `@!${pid}; ${command}`;
    return sendCommand(this.#directory, masterSocketName, relayed);
  }

  /** Returns the newest first. */
  async #listSockets(): Promise<readonly string[]> {
    return (await listDirectory(this.#directory))
      .filter((name) => socketPattern.test(name))
      .sort((a, b) => getGeneration(b) - getGeneration(a));
  }

  async #remove(sockets: readonly string[]): Promise<void> {
    for (const name of sockets) await rm(join(this.#directory, name), { force: true });
  }
}

export function hasLoaded({ socket }: Worker, fixedPart: string): boolean {
  return socket?.endsWith(toSuffix(fixedPart)) === true;
}

export function noAnswer(): Error {
  return failure("unavailable", "HAProxy's worker process does not answer");
}

function toSuffix(fixedPart: string): string {
  return `-${createHash("sha256").update(fixedPart).digest("hex").slice(0, 16)}.sock`;
}

function getGeneration(socket: string): number {
  return Number(socketPattern.exec(socket)?.[1] ?? 0);
}

function isClosed({ code = "" }: NodeJS.ErrnoException): boolean {
  return ["ENOENT", "ECONNREFUSED", "ECONNRESET", "EPIPE"].includes(code);
}

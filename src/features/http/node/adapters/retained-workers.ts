/**
 * Keeps a command connection to each worker that a reload replaces. A worker exits with its last
 * connection, so this one lets the daemon count the responses that it has sent until then.
 */
import { countedOldProcessesMax, lastReadingMsMax } from "../limits.ts";
import { CommandSession } from "./command-socket.ts";
import type { Worker } from "./workers.ts";

export class RetainedWorkers {
  readonly #directory: string;
  /** By process ID. The oldest is first. */
  readonly #sessions = new Map<number, CommandSession>();

  constructor(socketDirectory: string) {
    this.#directory = socketDirectory;
  }

  /** Must precede the reload. A failure loses only counts, so it does not prevent the reload. */
  async retain({ pid, socket }: Worker): Promise<void> {
    if (socket === null || this.#sessions.has(pid)) return;
    const opening = CommandSession.open(this.#directory, socket, lastReadingMsMax);
    const session = await opening.catch(() => null);
    if (session !== null) this.#sessions.set(pid, session);
    for (const oldest of [...this.#sessions.keys()].slice(0, -countedOldProcessesMax)) {
      this.release(oldest);
    }
  }

  /** Returns the table `traffic` of each worker, and releases those that have no clients left. */
  async readTraffic(): Promise<ReadonlyMap<number, string>> {
    const outputs = new Map<number, string>();
    const read = async ([pid, session]: [number, CommandSession]) => {
      try {
        // In this order, the table of a worker without clients is final.
        const info = await session.send("show info");
        outputs.set(pid, await session.send("show table traffic"));
        if (/^Stopping: 1$/m.test(info) && /^CurrConns: 0$/m.test(info)) this.release(pid);
      } catch {
        this.release(pid);
      }
    };
    await Promise.all([...this.#sessions].map(read));
    return outputs;
  }

  release(pid: number): void {
    this.#sessions.get(pid)?.close();
    this.#sessions.delete(pid);
  }

  releaseAll(): void {
    for (const pid of this.#sessions.keys()) this.release(pid);
  }
}

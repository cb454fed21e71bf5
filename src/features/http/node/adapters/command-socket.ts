/** Sends a command to a socket of HAProxy's master process or of a worker. */
import { lstat, open } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { failure } from "../../../../lib/errors.ts";
import { commandTimeoutMs } from "../limits.ts";

export const masterSocketName = "master.sock";
/** The proxy faces the internet, so its answers are not trusted to be small. */
const outputBytesMax: number = 32 * 1024 * 1024;
const prompt = "\n> ";
/** After this answer, the master of HAProxy 3.0 and later can keep the connection open. */
const workerHasExited = "Can't find the target PID";

/** Resolves to the output. Rejects if the process does not answer in time. */
export function sendCommand(
  directory: string,
  name: string,
  command: string,
  timeoutMs: number = commandTimeoutMs,
): Promise<string> {
  return withPath(directory, name, (path) => exchange(path, `${command}\n`, timeoutMs));
}

/** A connection for many commands, one at a time. The process does not exit while it is open. */
export class CommandSession {
  readonly #socket: Socket;
  #output = "";
  #settle: ((error: Error | null) => void) | null = null;

  /** HAProxy closes the connection after `idleMs` without a command. */
  static open(directory: string, name: string, idleMs: number): Promise<CommandSession> {
    return withPath(directory, name, async (path) => {
      const session = new CommandSession(connect(path));
      await session.send("prompt");
      await session.send(`set timeout cli ${Math.ceil(idleMs / 1000)}`);
      return session;
    });
  }

  private constructor(socket: Socket) {
    this.#socket = socket.setEncoding("latin1").unref();
    let tail = "";
    socket.on("data", (chunk: string) => {
      this.#output += chunk;
      tail = (tail + chunk).slice(-prompt.length);
      if (this.#output.length > outputBytesMax) this.close();
      else if (tail === prompt) this.#settle?.(null);
    });
    socket.on("error", () => {});
    socket.once("close", () => this.#settle?.(sessionEnded()));
  }

  /** Resolves to the output. After a rejection, the session is closed. */
  send(command: string): Promise<string> {
    if (this.#socket.destroyed) return Promise.reject(sessionEnded());
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.close(), commandTimeoutMs);
      this.#settle = (error) => {
        clearTimeout(timer);
        if (error === null) resolve(this.#output);
        else reject(error);
        [this.#output, this.#settle] = ["", null];
      };
      this.#socket.write(`${command}\n`);
    });
  }

  close(): void {
    this.#socket.destroy();
  }
}

function sessionEnded(): Error {
  return failure("unavailable", "HAProxy did not answer on its command connection");
}

async function withPath<T>(
  directory: string,
  name: string,
  use: (path: string) => Promise<T>,
): Promise<T> {
  // The path of a socket has at most 107 bytes, which the directory's own path may exceed.
  const handle = await open(directory, "r");
  try {
    const path = `/proc/self/fd/${handle.fd}/${name}`;
    if (!(await lstat(path)).isSocket()) throw failure("internal", `${name} is not a socket`);
    return await use(path);
  } finally {
    await handle.close();
  }
}

function exchange(path: string, request: string, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    const socket = connect(path, () => socket.end(request));
    const fail = (reason: string) => socket.destroy(failure("unavailable", `HAProxy ${reason}`));
    const timer = setTimeout(() => fail(`did not answer within ${timeoutMs / 1000} s`), timeoutMs);
    socket.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      if (socket.bytesRead > outputBytesMax) fail("sent too long an answer");
      if (chunks.length === 1 && chunk.indexOf(workerHasExited) === 0) socket.destroy();
    });
    socket.once("error", reject);
    socket.once("close", () => {
      clearTimeout(timer);
      resolve(Buffer.concat(chunks).toString("latin1"));
    });
  });
}

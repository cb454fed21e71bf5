/** `shoal service forward` passes the connections of local ports to a task of a service. */
import { once, setMaxListeners } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { isTransient } from "../../../cli/polling.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { clientConnectionsMax, readyTaskMsMax } from "../model/limits.ts";
import { type ReadyTask, Wait, waitForReadyTask } from "./ready-task.ts";

const loopback = "127.0.0.1";

interface PortPair {
  /** 0 selects a free port. */
  readonly local: number;
  readonly remote: number;
}

export const forward: CommandSpec = {
  name: "forward",
  usage: "SERVICE[.SLOT] [LOCAL:]PORT [[LOCAL:]PORT...]",
  summary: "Forward local TCP ports to a task of a service",
  arguments: [2, null],
  run: async ({ cli, args: [reference = "", ...words] }) => {
    const pairs = words.map(parsePortPair);
    const session = new ForwardSession(cli, reference);
    try {
      const lines: string[] = [];
      for (const pair of pairs) {
        lines.push(
          `Forwarding ${loopback}:${await session.listen(pair)} to ${reference}:${pair.remote}`,
        );
      }
      await findTask(cli, reference);
      for (const line of lines) printLine(cli, line);
      await session.waitForEnd();
      return 0;
    } finally {
      session.close();
    }
  },
};

class ForwardSession {
  readonly #cli: Cli;
  readonly #reference: string;
  readonly #servers: Server[] = [];
  readonly #clients = new Set<Socket>();
  readonly #end = new AbortController();

  constructor(cli: Cli, reference: string) {
    this.#cli = { ...cli, signal: AbortSignal.any([cli.signal, this.#end.signal]) };
    setMaxListeners(0, this.#cli.signal);
    this.#reference = reference;
  }

  /** Returns the local port. */
  async listen({ local, remote }: PortPair): Promise<number> {
    const server = createServer(
      { allowHalfOpen: true, noDelay: true },
      (client) => void this.#serve(client, remote),
    );
    this.#servers.push(server);
    await once(server.listen(local, loopback), "listening").catch(
      (error: NodeJS.ErrnoException) => {
        const reasons: Record<string, string> = {
          EADDRINUSE: "the port is in use",
          EACCES: "the port is reserved for root",
        };
        throw failure(
          "invalid",
          `cannot listen on ${loopback}:${local}: ${reasons[error.code ?? ""] ?? error.message}; choose another local port with LOCAL:${remote}, or a free one with 0:${remote}`,
        );
      },
    );
    server.on("error", (error) => warn(this.#cli, `Cannot accept a connection: ${error.message}`));
    return (server.address() as AddressInfo).port;
  }

  /** Resolves after Ctrl-C, and rejects when the user has lost access. */
  async waitForEnd(): Promise<void> {
    if (!this.#cli.signal.aborted) await once(this.#cli.signal, "abort");
    this.#end.signal.throwIfAborted();
  }

  close(): void {
    this.#end.abort();
    for (const server of this.#servers) server.close();
    for (const client of this.#clients) client.destroy();
  }

  async #serve(client: Socket, port: number): Promise<void> {
    const refuse = (reason: string) => {
      warn(this.#cli, `Closed a connection to ${escapeLine(this.#reference)}:${port}: ${reason}`);
      client.resetAndDestroy();
    };
    client.on("error", () => {});
    if (this.#clients.size >= clientConnectionsMax)
      return refuse(`${clientConnectionsMax} connections are already open`);
    this.#clients.add(client);
    client.once("close", () => this.#clients.delete(client));
    try {
      relay(client, await this.#connect(port));
    } catch (error) {
      if (error instanceof DaemonError && [401, 403].includes(error.status)) this.#end.abort(error);
      if (!this.#cli.signal.aborted && !client.destroyed) refuse(errorMessage(error));
    }
  }

  /** Chooses again if the task has ended since it was chosen, or if a manager restarts. */
  async #connect(port: number): Promise<Duplex> {
    const cli = this.#cli;
    for (const wait = new Wait(cli); ;) {
      let task: ReadyTask | null = null;
      try {
        task = await findTask(cli, this.#reference, wait);
        return await cli
          .engine()
          .upgrade(`/shoal/v1/containers/${task.ContainerID}/forward/${port}`, {
            signal: cli.signal,
          });
      } catch (error) {
        const isGone =
          task !== null && error instanceof DaemonError && [404, 409].includes(error.status);
        if (!(isGone || isTransient(error)) || wait.elapsedMs >= readyTaskMsMax) throw error;
        await wait.pause(errorMessage(error));
      }
    }
  }
}

async function findTask(cli: Cli, reference: string, wait?: Wait): Promise<ReadyTask> {
  const task = await waitForReadyTask(cli, reference, wait);
  if (task.CanForward) return task;
  throw failure(
    "not-implemented",
    `task ${task.Name} is on node ${task.Node}, which runs an earlier release that cannot forward ports; upgrade it first`,
  );
}

/** The end of one direction leaves the other one open, and all bytes that were received are delivered. */
function relay(client: Socket, remote: Duplex): void {
  for (const [source, target] of [
    [client, remote],
    [remote, client],
  ] as const) {
    const close = () => {
      if (!source.readableEnded || target.writableFinished) target.destroy();
      else target.once("finish", () => target.destroy());
    };
    if (source.destroyed) target.destroy();
    source.once("close", close).pipe(target);
  }
}

export function parsePortPair(text: string): PortPair {
  const invalid = (reason: string) =>
    failure("invalid", `invalid port ${JSON.stringify(text)}: ${reason}`);
  const [, local, remote, protocol = "tcp"] =
    /^(?:(\d{1,5}):)?(\d{1,5})(?:\/(\w+))?$/.exec(text) ?? [];
  if (protocol.toLowerCase() !== "tcp") throw invalid("only TCP can be forwarded");
  const pair = { local: Number(local ?? remote), remote: Number(remote) };
  if (pair.local <= 65_535 && pair.remote >= 1 && pair.remote <= 65_535) return pair;
  throw invalid(
    `expected PORT or LOCAL:PORT with numbers up to 65535; the local address is always ${loopback}`,
  );
}

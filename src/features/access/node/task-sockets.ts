/** Listens on one socket for each task of this node that has the label `shoal.api`. */
import type { Server } from "node:http";
import { join } from "node:path";
import { type Duplex, duplexPair } from "node:stream";
import type { ApiServer } from "../../../api/api-server.ts";
import { openListener } from "../../../api/listen.ts";
import type { Engine } from "../../../engine/engine.ts";
import type { Selinux } from "../../../engine/selinux/selinux.ts";
import { openTaskApiConnection } from "../../../io/cluster/client.ts";
import { ConnectionLimit } from "../../../io/connections/connection-limit.ts";
import { present } from "../../../lib/assert.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { TaskApiAccess } from "../../../model/task-api.ts";
import { taskContainerId } from "../../../model/task-container-id.ts";
import type { TaskSocketProvider } from "../../../worker/engine-executor.ts";
import { TaskGateway } from "../api/task-gateway.ts";
import { SocketDirectory } from "./adapters/socket-directory.ts";

/**
 * @limit Connections: Connections to the socket of one task. Applies to
 * [`shoal.api`](task-socket.md).
 */
const taskConnectionsMax = 16;
/** A socket's file name consists of the task's ID and the kind of access. */
const socketNamePattern = /^([0-9a-z]+)\.(discover|user)$/;

type Api = Pick<ApiServer, "routes" | "serveConnection">;
type AccessKind = TaskApiAccess["kind"];

export interface TaskSocketsOptions {
  readonly execRoot: string;
  readonly engine: Pick<Engine, "list">;
  readonly swarm: () => Pick<SwarmNode, "askManagers" | "identity">;
  readonly selinux?: Selinux | undefined;
  readonly log: Log;
}

export class TaskSockets implements TaskSocketProvider {
  readonly #options: TaskSocketsOptions;
  readonly #directory: SocketDirectory;
  readonly #listeners = new Map<string, { readonly name: string; close(): void }>();
  /** The sockets that could not be restored, by task ID. */
  readonly #failures = new Map<string, { readonly name: string; readonly warning: string }>();
  #api: Api | null = null;

  constructor(options: TaskSocketsOptions) {
    this.#options = options;
    this.#directory = new SocketDirectory(join(options.execRoot, "task-sockets"), options.selinux);
  }

  /** Restores the sockets of the containers that outlived the previous daemon, and removes the others. */
  async start(api: Api): Promise<void> {
    this.#api = api;
    const names = await this.#directory.list();
    const containers = names.length === 0 ? [] : await this.#options.engine.list();
    for (const name of names) {
      const [, taskId, kind] = socketNamePattern.exec(name) ?? [];
      if (taskId === undefined) continue;
      const container = containers.find(({ id }) => id === taskContainerId(taskId));
      try {
        if (container?.state === "running" || container?.state === "created") {
          await this.#directory.replace(name, (path) =>
            this.#listen(taskId, kind as AccessKind, path),
          );
        } else await this.#directory.remove(name);
      } catch (error) {
        const fields = { task: taskId, error: errorMessage(error) };
        this.#options.log.error(fields, "restoring or removing the API socket of a task failed");
        const warning = `WARNING: the API socket of task ${taskId} could not be restored: ${fields.error}; restart its service with \`shoal service update --force\``;
        if (container !== undefined) this.#failures.set(taskId, { name, warning });
      }
    }
  }

  async open(taskId: string, kind: AccessKind): Promise<string> {
    const name = `${taskId}.${kind}`;
    if (!this.#listeners.has(taskId)) {
      await this.#directory.create(name, (path) => this.#listen(taskId, kind, path));
    }
    return this.#directory.getPath(name);
  }

  async remove(taskId: string): Promise<void> {
    const listener = this.#listeners.get(taskId);
    const name = listener?.name ?? this.#failures.get(taskId)?.name;
    if (name === undefined) return;
    await this.#directory.remove(name);
    listener?.close();
    this.#listeners.delete(taskId);
    this.#failures.delete(taskId);
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    return [...this.#failures.values()].map(({ warning }) => warning);
  }

  /** Stops listening. The files stay, so that the next daemon can restore the sockets. */
  async close(): Promise<void> {
    for (const listener of this.#listeners.values()) listener.close();
    this.#listeners.clear();
    await this.#directory.close();
  }

  async #listen(taskId: string, kind: AccessKind, path: string): Promise<void> {
    const { swarm, log } = this.#options;
    const api = present(this.#api, "the API server");
    const gateway = new TaskGateway({
      routes: api.routes,
      isDiscovery: kind === "discover",
      connectLocally: () => connectInMemory(api, taskId),
      async askManagers(send) {
        const connect = (address: string) =>
          openTaskApiConnection(address, swarm().identity(), taskId);
        const result = await swarm().askManagers((address) =>
          send(address, () => connect(address)),
        );
        if (result === null) throw failure("unavailable", "this node is not part of a swarm");
        return result;
      },
    });
    const cap = { name: `the API socket of task ${taskId}`, share: 1, max: taskConnectionsMax };
    const prepare = (server: Server) => {
      gateway.attach(server);
      new ConnectionLimit(cap, log).guardHttp(server);
    };
    // Every user in the container may connect. On the host, only root can enter the directory.
    const server = await openListener({ path, mode: 0o666 }, prepare, log);
    this.#listeners.set(taskId, {
      name: `${taskId}.${kind}`,
      close() {
        server.close().closeAllConnections();
        gateway.close();
      },
    });
  }
}

function connectInMemory(api: Api, taskId: string): Duplex {
  const [client, server] = duplexPair();
  client.once("close", () => server.destroy());
  // Ending the client's input lets it read the rest of the response first.
  server.once("close", () => client.push(null));
  api.serveConnection(server, { kind: "local-discovery", taskId });
  return client;
}

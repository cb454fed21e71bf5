/** The state of one `shoal import docker` command: its settings, journal and node connections. */
import { setTimeout as sleep } from "node:timers/promises";
import { failure } from "../../lib/errors.ts";
import { Engine } from "./engine.ts";
import { type Access, type Journal, type NodeRecord, writeJournal } from "./journal.ts";
import { pollIntervalMs } from "./limits.ts";
import { connectToAgent, type NodeConnection } from "./node/agent.ts";
import {
  createOperations,
  type EngineName,
  type NodeOperations,
  withTimeouts,
} from "./node/operations.ts";
import type { Choices } from "./plan/types.ts";

export interface Settings {
  readonly stateDirectory: string;
  readonly access: Access;
  readonly choices: Choices;
  /** The files with the values of secrets that Docker cannot reveal, by the secret's name. */
  readonly secretFiles: Readonly<Record<string, string>>;
  /** The time that a group has to stop or to start. */
  readonly waitMs: number;
  /** Prints a line of progress. */
  readonly print: (line: string) => void;
}

export class Session {
  readonly settings: Settings;
  readonly journal: Journal;
  readonly #connections = new Map<string, NodeConnection>();
  #isClosed = false;

  constructor(settings: Settings, journal: Journal) {
    this.settings = settings;
    this.journal = journal;
  }

  get #sockets() {
    const { dockerSocket, shoalSocket } = this.settings.access;
    return { docker: dockerSocket, shoal: shoalSocket };
  }

  /** False on a single host whose dockerd is not in a swarm. */
  get hasSwarm(): boolean {
    return this.journal.nodes.some(({ dockerId }) => dockerId !== "");
  }

  getNode(name: string): NodeRecord {
    const node = this.journal.nodes.find((candidate) => candidate.name === name);
    if (node !== undefined) return node;
    const advice = `if it is lost, turn it off, and run "shoal node rm --force ${name}"`;
    throw failure("not-found", `node ${name} has left Docker's swarm; ${advice}`);
  }

  /** Returns the operations of a node. Null is this node. */
  operations(name: string | null): NodeOperations {
    if (name !== null && !this.getNode(name).isLocal) {
      return withTimeouts((operation, argument) => this.#connect(name).call(operation, argument));
    }
    const local = createOperations(this.#sockets);
    return withTimeouts((operation, argument) => local[operation](argument));
  }

  /** Connects on first use and after a failure, so that a group can go back over a new connection. */
  #connect(name: string): NodeConnection {
    const existing = this.#connections.get(name);
    if (existing?.isOpen() === true) return existing;
    if (this.#isClosed) throw failure("unavailable", "the command has ended");
    const connection = connectToAgent(name, this.agentCommand(name), this.#sockets);
    this.#connections.set(name, connection);
    return connection;
  }

  /** Returns the command line that starts the agent on another node. */
  agentCommand(name: string): readonly string[] {
    const { ssh, destinations, usesSudo } = this.settings.access;
    const destination = destinations[name] ?? `root@${this.getNode(name).address}`;
    const agent = [...(usesSudo ? ["sudo", "-n"] : []), "shoal", "import", "docker", "agent"];
    return [...ssh.trim().split(/\s+/), destination, ...agent];
  }

  docker(node: string | null = null): Engine {
    return new Engine(this.operations(node), "docker", node);
  }

  shoal(node: string | null = null): Engine {
    return new Engine(this.operations(node), "shoal", node);
  }

  /** Throws unless these engines respond on every node. */
  async requireEngines(...engines: readonly EngineName[]): Promise<void> {
    await settleAll(
      this.journal.nodes.flatMap(({ name }) =>
        engines.map((engine) => this[engine](name).get("/version")),
      ),
    );
  }

  print(line: string): void {
    this.settings.print(line);
  }

  async save(): Promise<void> {
    this.journal.access = this.settings.access;
    this.journal.choices = this.settings.choices;
    await writeJournal(this.settings.stateDirectory, this.journal);
  }

  /** Polls until `findPending` returns null. Its last result is the reason for a timeout. */
  async waitUntil(findPending: () => Promise<string | null>, extraMs = 0): Promise<void> {
    const limitMs = this.settings.waitMs + extraMs;
    const deadline = performance.now() + limitMs;
    for (;;) {
      const pending = await findPending();
      if (pending === null) return;
      if (performance.now() > deadline) {
        throw failure("unavailable", `timed out after ${limitMs / 1000} s: ${pending}`);
      }
      await sleep(pollIntervalMs);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections.values()) connection.close();
  }
}

/** Like `Promise.all`, but waits for every operation, so that none is in flight after a failure. */
export async function settleAll<T>(operations: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(operations);
  return await Promise.all(operations);
}

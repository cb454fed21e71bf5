/** The state of one `shoal import docker` command: its settings, journal and node connections. */
import { setTimeout as sleep } from "node:timers/promises";
import { failure } from "../lib/errors.ts";
import { Engine } from "./engine.ts";
import { type Access, type Journal, type NodeRecord, writeJournal } from "./journal.ts";
import { pollIntervalMs } from "./limits.ts";
import { connectToAgent, type NodeConnection } from "./node/agent.ts";
import { createOperations, type NodeOperations } from "./node/operations.ts";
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
  readonly #local: NodeOperations;
  readonly #connections = new Map<string, NodeConnection>();

  constructor(settings: Settings, journal: Journal) {
    this.settings = settings;
    this.journal = journal;
    this.#local = createOperations(this.#sockets);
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
    if (node === undefined) throw failure("not-found", `node ${name} has left Docker's swarm`);
    return node;
  }

  /** Returns the operations of a node, and connects to it on first use. Null is this node. */
  operations(name: string | null): NodeOperations {
    if (name === null || this.getNode(name).isLocal) return this.#local;
    const connection =
      this.#connections.get(name) ?? connectToAgent(this.agentCommand(name), this.#sockets);
    this.#connections.set(name, connection);
    return connection;
  }

  /** Returns the command line that starts the agent on another node. */
  agentCommand(name: string): readonly string[] {
    const { ssh, destinations } = this.settings.access;
    const destination = destinations[name] ?? `root@${this.getNode(name).address}`;
    return [...ssh.trim().split(/\s+/), destination, "shoal", "import", "docker", "agent"];
  }

  docker(node: string | null = null): Engine {
    return new Engine(this.operations(node), "docker", node ?? "this node");
  }

  shoal(node: string | null = null): Engine {
    return new Engine(this.operations(node), "shoal", node ?? "this node");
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
    for (const connection of this.#connections.values()) connection.close();
  }
}

/** Like `Promise.all`, but waits for every operation, so that none is in flight after a failure. */
export async function settleAll<T>(operations: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(operations);
  return await Promise.all(operations);
}

/** Writes the state of each node into its row: ready, disconnected or down. */
import { after } from "../../lib/clock.ts";
import { isShuttingDown, type Node, type NodeDescription } from "../../model/node.ts";
import { isSuspended } from "../../model/task.ts";
import type { Action, Store, View } from "../../store/types.ts";
import { tasksPerWrite } from "./limits.ts";
import { resolveNodeAddress, updateNodeIfChanged } from "./node-rows.ts";
import type { RowWriter } from "./row-writer.ts";
import type { Session } from "./session.ts";
import { StoppedDaemons, type StoppedDaemonsOptions } from "./stopped-daemons.ts";

/** The interval at which a returning node checks whether its task statuses are stored. */
const statusesStoredPollMs = 10;

export interface NodeStatesOptions extends StoppedDaemonsOptions {
  readonly store: Store;
  readonly writer: RowWriter;
  readonly getSession: (nodeId: string) => Session | undefined;
}

export class NodeStates {
  readonly #options: NodeStatesOptions;
  readonly #stoppedDaemons: StoppedDaemons;
  readonly #descriptions = new WeakMap<Session, NodeDescription>();
  /** The sessions whose daemon has announced that it is stopping. */
  readonly #stopping = new WeakSet<Session>();

  constructor(options: NodeStatesOptions) {
    this.#options = options;
    this.#stoppedDaemons = new StoppedDaemons(options, (nodeId, reason) =>
      this.#write(nodeId, (node) =>
        node.state === "disconnected" && !this.#hasActiveSession(nodeId)
          ? markDown(node, reason)
          : null,
      ),
    );
  }

  start(): void {
    for (const node of this.#options.store.view().table("nodes").all()) {
      this.#stoppedDaemons.observe(node.id, node);
    }
  }

  stop(): void {
    this.#stoppedDaemons.stop();
  }

  /** Handles a change to a node's row. `node` is null if the row was removed. */
  observe(nodeId: string, node: Node | null): void {
    this.#stoppedDaemons.observe(nodeId, node);
    const { getSession, writer } = this.#options;
    const session = getSession(nodeId);
    if (node === null || node.state === "ready" || session === undefined) return;
    // The node is connected, but its row is not ready. A previous leader's write that marked it
    // down was committed after the node reconnected.
    if (!writer.isPending(`node/${nodeId}`)) this.#declareReady(session);
  }

  /** Marks a silent node as down. A node whose daemon was stopped has its own, longer deadline. */
  declareDown(nodeId: string): void {
    this.#write(nodeId, (node) => {
      if (this.#options.getSession(nodeId) !== undefined) return null;
      if (isShuttingDown(node)) return markDown(node, "the host was shut down");
      if (node.state === "down" || node.state === "disconnected") return null;
      return markDown(node, `heartbeat failure for node in "${node.state}" state`);
    });
  }

  /** Marks the node as ready and stores its description. */
  register(session: Session, description: NodeDescription): void {
    // An agent of an earlier release reports no generic resources.
    const { genericResources = [] } = description;
    this.#descriptions.set(session, { ...description, genericResources });
    this.#declareReady(session);
  }

  /** Records that the node's daemon is stopping, or that the node is leaving the swarm. */
  declareStopping(session: Session, leavesSwarm: boolean): void {
    this.#stopping.add(session);
    const write = (node: Node): Action | null => {
      if (this.#hasActiveSession(node.id)) return null;
      if (leavesSwarm) return markDown(node, "the node has left the swarm", { hasLeft: true });
      if (node.state !== "ready") return null;
      return updateNodeIfChanged(node, {
        state: "disconnected",
        stateMessage: "the daemon was stopped; its tasks stay in service for two minutes",
        ...(node.hostShutdown === true && { hostShutdown: false }),
      });
    };
    this.#writeNotice(session, write);
  }

  /** Records that the node's host is shutting down. The node is down as soon as its session is lost. */
  declareShuttingDown(session: Session): void {
    this.#stopping.add(session);
    this.#writeNotice(session, (node) => {
      if (this.#hasActiveSession(node.id)) return null;
      return updateNodeIfChanged(node, {
        state: "disconnected",
        stateMessage: "the host is shutting down",
        hostShutdown: true,
        ...(node.silence != null && { silence: null }),
      });
    });
  }

  #writeNotice(session: Session, write: (node: Node) => Action | null): void {
    this.#write(session.nodeId, write, () => {
      if (this.#isCurrent(session)) session.channel.send({ kind: "stopping-stored" });
    });
  }

  #declareReady(session: Session): void {
    const { clock, store } = this.#options;
    const description = this.#descriptions.get(session);
    if (description === undefined || !this.#isCurrent(session)) return;
    if (this.#stopping.has(session)) return;
    // Wait until the node's task statuses are stored. The orchestrator stops the replacement tasks
    // once the node is ready, so it must first know which original tasks survived.
    if (this.#hasUnstoredStatuses(session.nodeId, store.view())) {
      clock.wakeAt(after(clock.now(), statusesStoredPollMs), () => this.#declareReady(session));
      return;
    }
    const write = (node: Node): Action | null => {
      if (!this.#isCurrent(session)) return null;
      const addresses = resolveNodeAddress(session.listenAddress, session.peer.address, node);
      return updateNodeIfChanged(node, {
        ...addresses,
        manager: node.manager && { ...node.manager, address: addresses.clusterAddress },
        state: "ready",
        stateMessage: "",
        ...(node.hostShutdown === true && { hostShutdown: false }),
        ...(node.silence != null && { silence: null }),
        description,
      });
    };
    this.#write(session.nodeId, write, () => {
      if (!this.#isCurrent(session) || session.registered) return;
      session.registered = true;
      session.channel.send({ kind: "registered" });
    });
  }

  #hasUnstoredStatuses(nodeId: string, view: View): boolean {
    // The suspension of a down node's tasks may be on its way, and overtake their statuses.
    const isDown = view.table("nodes").get(nodeId)?.state === "down";
    for (const task of view.table("tasks").by("node", nodeId)) {
      if ((isDown || isSuspended(task)) && this.#options.writer.isPending(`task/${task.id}`))
        return true;
    }
    return false;
  }

  #isCurrent(session: Session): boolean {
    return this.#options.getSession(session.nodeId) === session;
  }

  /** Returns true if the node has a session and has not announced that it is stopping. */
  #hasActiveSession(nodeId: string): boolean {
    const session = this.#options.getSession(nodeId);
    return session !== undefined && !this.#stopping.has(session);
  }

  #write(nodeId: string, write: (node: Node) => Action | null, onStored = (): void => {}): void {
    const writeRow = (view: View): Action | null => {
      const node = view.table("nodes").get(nodeId);
      return node === undefined ? null : write(node);
    };
    // The controllers and the dispatcher read the tasks of a changed node while the entry is applied.
    const { store, writer } = this.#options;
    const weight =
      1 + Math.floor(store.view().table("tasks").count("node", nodeId) / tasksPerWrite);
    writer.write(`node/${nodeId}`, writeRow, onStored, weight);
  }
}

function markDown(node: Node, stateMessage: string, extra: { hasLeft?: true } = {}): Action | null {
  const silence = { elapsedMs: 0, isMassOutage: false, ...extra };
  return updateNodeIfChanged(node, { state: "down", stateMessage, silence });
}

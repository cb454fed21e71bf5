/** This node's membership of one swarm: its state and certificate, and the listener, manager and agent that go with them. */
import { isDeepStrictEqual } from "node:util";
import {
  openSession,
  openSocket,
  requestNodeRights,
  requestRenewal,
} from "../io/cluster/client.ts";
import {
  type ClusterHandlers,
  type ClusterListener,
  listenForCluster,
  type TlsIdentity,
} from "../io/cluster/listener.ts";
import { createWebSocketChannel } from "../io/cluster/ws-channel.ts";
import { assert, present } from "../lib/assert.ts";
import { after, type Clock, monotonic } from "../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { SerialQueue } from "../lib/serial-queue.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { Manager } from "../manager/manager.ts";
import type { NodeDescription } from "../model/node.ts";
import type { ActionGroup } from "../store/types.ts";
import type { Channel } from "../wire/channel.ts";
import { clusterPaths, type ToAgent, type ToManager } from "../wire/session.ts";
import { dialAddress, type NodeNetworkContext, ownAddresses } from "./advertised-addresses.ts";
import type { AgentHandle, AgentOptions } from "./agent-contract.ts";
import { keepManagerLock } from "./autolock.ts";
import { clonedText, expiredText, removedText } from "./docker-messages.ts";
import { NodeCertificate } from "./node-certificate.ts";
import { type OpenedManager, openManager } from "./open-manager.ts";
import { SwarmAccess } from "./swarm-access.ts";
import type { SwarmFiles, SwarmState } from "./swarm-state.ts";
import { untilReady } from "./until-ready.ts";

/** Pause before this node tries again to take up its role, in ms. */
const roleAgainMs = 5_000;

export interface MembershipOptions {
  readonly files: SwarmFiles;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly describe: (place: NodeNetworkContext) => Promise<NodeDescription>;
  /** Reads the worker's database and does nothing yet. Throws naming it when it is damaged. */
  readonly openAgent: (options: AgentOptions) => Promise<AgentHandle>;
  readonly handlers: Omit<ClusterHandlers, "access">;
  /** Changes of the node's place run one at a time. */
  readonly changes: SerialQueue;
  /** Saves of the state: each changes other fields, and none may undo the one before. */
  readonly saves: SerialQueue;
  /** False once the node has left this swarm. */
  readonly isCurrent: (membership: SwarmMembership) => boolean;
  /** Told when the manager here was opened, or is about to be closed. */
  readonly onManager: (manager: Manager | null) => void;
  /** The manager's log cannot be written: the process must end. */
  readonly onFatal: (error: Error) => void;
  readonly timeouts: Timeouts;
}

export class SwarmMembership {
  readonly #options: MembershipOptions;
  #state: SwarmState;
  readonly #certificate: NodeCertificate;
  readonly #access: SwarmAccess;
  #listener: ClusterListener | null = null;
  #opened: OpenedManager | null = null;
  #agent: AgentHandle | null = null;
  #releaseLock: () => Promise<void> = async () => {};
  #cancelRole: () => void = () => {};
  #refusal: string | null = null;
  #addressProblem: string | null = null;
  /** Address of the manager that was reached last. */
  #reached = "";

  /** `identity`: null while the node's key is locked. Then only the tasks that it has go on. */
  constructor(state: SwarmState, identity: TlsIdentity | null, options: MembershipOptions) {
    this.#state = state;
    this.#options = options;
    this.#access = new SwarmAccess({
      clock: monotonic(options.clock),
      summary: state.rights,
      ask: (nodeId) => this.askManagers((address, own) => requestNodeRights(address, own, nodeId)),
    });
    this.#certificate = new NodeCertificate(identity, {
      ...options,
      managers: () => {
        const { managers, clusterAddress } = this.#state;
        // This node's own manager comes last: it may have nobody to ask while this node has no good certificate.
        const others = managers.filter((address) => address !== clusterAddress);
        const own = managers.filter((address) => address === clusterAddress);
        return [...others, ...own].map((address) => dialAddress(this.#state, address));
      },
      request: requestRenewal,
      certifyLocally: async (csrPem) =>
        (await this.#opened?.manager.certifyOwn(csrPem, this.#state.nodeId)) ?? null,
      onChange: (changed) => {
        this.#listener?.setIdentity(changed);
        this.#agent?.describe();
      },
    });
  }

  get state(): SwarmState {
    return this.#state;
  }

  /** Throws docker's words while the node's key is locked. */
  get identity(): TlsIdentity {
    return this.#certificate.identity;
  }

  get isLocked(): boolean {
    return this.#certificate.isLocked;
  }

  /** The manager here and its transport; null on a worker. */
  get opened(): OpenedManager | null {
    return this.#opened;
  }

  /** Why the cluster does not have this node; null while it does. */
  get refusal(): string | null {
    return this.#refusal ?? (this.#certificate.isExpired ? expiredText : null);
  }

  /** Why this node and the others do not reach each other; empty when they do. */
  get problem(): string {
    return this.refusal ?? this.#addressProblem ?? this.#agent?.problem() ?? "";
  }

  /** No manager answers, or those that do have no leader. */
  get isAlone(): boolean {
    const { opened } = this;
    if (opened !== null) return opened.manager.raft.status().leader === null;
    return this.#agent?.problem() != null;
  }

  /** Reads all that may be damaged before anything runs: a node never starts by half. */
  async open(): Promise<void> {
    if (this.isLocked) return await this.#openAgent();
    await this.#options.files.removeOtherLogs(this.#state.raftId);
    if (this.#isCertified() && this.#state.role === "manager") await this.#openManager(false);
    await this.#openAgent();
    await this.#startListener();
  }

  /** Runs what open() has read. */
  async run(): Promise<void> {
    if (this.isLocked) return await this.#agent?.start();
    const certified = this.#isCertified();
    if (this.#opened !== null) this.#runManager();
    await this.#agent?.start();
    this.#certificate.keep();
    if (!certified) await this.#settleRole();
  }

  /** Founds the cluster whose first rows are `rows`, with this node as its manager. */
  async found(rows: ActionGroup): Promise<void> {
    const { files } = this.#options;
    await this.#startListener();
    await files.erase();
    await files.saveIdentity(this.identity);
    const manager = await this.#startManager(true);
    await manager.raft.propose([rows]);
    await files.saveState(this.#state);
    await this.#startAgentAndWait();
  }

  /** Starts in a cluster that has just taken this node in. */
  async enter(): Promise<void> {
    const { files } = this.#options;
    await this.#startListener();
    await files.erase();
    await files.saveIdentity(this.identity);
    await files.saveState(this.#state);
    if (this.#state.role === "manager") await this.#startManager(false);
    await this.#startAgentAndWait();
  }

  /** Ends and removes this node's tasks. */
  async removeTasks(): Promise<void> {
    await this.#agent?.leave();
    this.#agent = null;
  }

  /** Tells the leader that this daemon stops, so that its tasks stay in service. */
  async announceStop(): Promise<void> {
    await this.#agent?.announceStop();
  }

  get hostShutdown(): AgentHandle["hostShutdown"] | null {
    return this.#agent?.hostShutdown ?? null;
  }

  /** The answer of the first manager that can be asked: this node itself, then the one that was reached last. */
  async askManagers<T>(ask: (address: string, identity: TlsIdentity) => Promise<T>): Promise<T> {
    const { clusterAddress, managers } = this.#state;
    const first = [this.#opened === null ? "" : clusterAddress, this.#reached];
    const known = first.filter((address) => managers.includes(address));
    let problem: unknown = failure("unavailable", "no manager is known");
    for (const address of new Set([...known, ...managers])) {
      try {
        const answer = await ask(dialAddress(this.#state, address), this.identity);
        this.#reached = address;
        return answer;
      } catch (error) {
        if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
        problem = error;
      }
    }
    throw problem;
  }

  async close(): Promise<void> {
    this.#certificate.close();
    this.#cancelRole();
    await this.#agent?.stop();
    await this.#stopManager();
    await this.#listener?.close();
  }

  #isCertified(): boolean {
    return this.#certificate.isFor(this.#state.role);
  }

  async #startListener(): Promise<void> {
    const { listenHost, listenPort, clusterId } = this.#state;
    const { handlers, log } = this.#options;
    this.#listener = await listenForCluster(
      listenHost,
      listenPort,
      this.identity,
      clusterId,
      { ...handlers, access: this.#access },
      log,
    );
  }

  async #startManager(founding: boolean): Promise<Manager> {
    await this.#openManager(founding);
    return this.#runManager();
  }

  /** Reads the manager's log; nothing runs yet. */
  async #openManager(founding: boolean): Promise<void> {
    assert(this.#opened === null, "a node has one manager");
    const { files, clock, random, log, onFatal, timeouts } = this.#options;
    const raftId = present(this.#state.raftId, "a manager's raft id");
    const opened = await openManager({
      directory: files.raftDirectory(raftId),
      keyFile: files.keyFile,
      raftId,
      founding,
      begun: this.#state.raftBegun,
      identity: () => this.identity,
      dial: (address) => openSocket(address, clusterPaths.raft, this.identity, timeouts.factor),
      dialRelay: async (address) =>
        createWebSocketChannel(
          await openSocket(address, clusterPaths.relay, this.identity, timeouts.factor),
        ),
      timeouts,
      clock,
      random,
      log,
      onFatal,
    });
    try {
      // Durable before it votes for the first time.
      if (!founding && !this.#state.raftBegun) await this.#remember({ raftBegun: true });
    } finally {
      // The API must not see a promoted node's manager while it waits to be started.
      this.#opened = opened;
    }
  }

  #runManager(): Manager {
    const opened = present(this.#opened, "an opened manager");
    const { manager } = opened;
    this.#options.onManager(manager);
    manager.start();
    this.#access.setManager(manager);
    const { clock, log, files } = this.#options;
    this.#releaseLock = keepManagerLock({
      keyFile: files.keyFile,
      opened,
      clock,
      log,
      renew: () => this.#certificate.renewSoon(),
    });
    return manager;
  }

  async #stopManager(): Promise<void> {
    const opened = this.#opened;
    if (opened === null) return;
    this.#opened = null;
    this.#access.setManager(null);
    this.#options.onManager(null);
    await this.#releaseLock();
    await opened.stop();
  }

  async #startAgentAndWait(): Promise<void> {
    await this.#openAgent();
    await this.#agent?.start();
    await this.untilReady();
    this.#certificate.keep();
  }

  /** Resolves when the cluster has this node as ready. Rejects with docker's words when that takes too long. */
  async untilReady(): Promise<void> {
    const { managers } = this.#state;
    await untilReady(
      this.#agent,
      this.#opened?.manager,
      managers,
      this.#options.clock,
      this.#options.timeouts,
    );
  }

  async #openAgent(): Promise<void> {
    const { files, log, openAgent, describe, changes } = this.#options;
    this.#agent = await openAgent({
      nodeId: this.#state.nodeId,
      clusterAddress: () => this.#state.clusterAddress,
      describe: async (peers) => {
        await this.#lookForAddresses();
        const { dataPathAddress } = this.#state;
        const description = await describe({ dataPathAddress, peers, isAlone: this.#isAlone() });
        return this.isLocked
          ? description
          : { ...description, certificate: this.#certificate.digests };
      },
      databaseDirectory: files.workerDirectory,
      managers: this.#state.managers,
      timeouts: this.#options.timeouts,
      connect: (address, timeoutFactor) => this.#connect(address, timeoutFactor),
      onMembership: (message) => {
        // Rights change at once, although the queue may be waiting for a certificate renewal.
        this.#access.setSummary(message.rights);
        changes
          .run(() => this.#follow(message))
          .catch((error: unknown) =>
            log.warn({ error: errorMessage(error) }, "following the cluster's membership failed"),
          );
      },
      onRefused: (reason) => this.#refuse(reason === "removed" ? removedText : clonedText),
      onRegistered: () => {
        this.#refusal = null;
      },
    });
  }

  #isAlone(): boolean {
    const nodeCount = this.#opened?.manager.store.view().table("nodes").size ?? 0;
    return this.#state.role === "manager" && this.#state.managers.length <= 1 && nodeCount <= 1;
  }

  async #connect(address: string, timeoutFactor: number): Promise<Channel<ToManager, ToAgent>> {
    try {
      const session = await openSession(
        dialAddress(this.#state, address),
        this.identity,
        timeoutFactor,
      );
      this.#reached = address;
      return session;
    } catch (error) {
      // Every certificate of the cluster may open a session but that of a removed node.
      if (error instanceof ShoalError && error.code === "forbidden") this.#refuse(removedText);
      // The root certificate was changed while this node was away.
      if (error instanceof ShoalError && error.code === "unauthorized") {
        this.#certificate.renewSoon();
      }
      throw error;
    }
  }

  #refuse(why: string): void {
    if (this.#refusal === why) return;
    const { log, changes } = this.#options;
    log.error({ nodeId: this.#state.nodeId }, why);
    this.#refusal = why;
    // Raft must hear one manager of this name; a node that the cluster has again takes up its role anew.
    changes
      .run(() => this.#stopManager())
      .catch((error: unknown) =>
        log.warn({ error: errorMessage(error) }, "stopping this node's manager failed"),
      );
  }

  /** Machines get other addresses: others must hear of it, and the user of one that is gone. */
  async #lookForAddresses(): Promise<void> {
    const before = this.#state;
    const { log } = this.#options;
    const { problem, clusterAddress, dataPathAddress } = await ownAddresses(before);
    if (problem !== null && problem !== this.#addressProblem) log.warn({}, problem);
    this.#addressProblem = problem;
    if (clusterAddress === before.clusterAddress && dataPathAddress === before.dataPathAddress) {
      return;
    }
    log.info({ clusterAddress, dataPathAddress }, "this node has another address");
    const managers = this.#state.managers.map((address) =>
      address === before.clusterAddress ? clusterAddress : address,
    );
    await this.#remember({ clusterAddress, dataPathAddress, managers });
  }

  /** Takes in what the managers say: where they are, and what this node is to be. */
  async #follow(message: Extract<ToAgent, { kind: "membership" }>): Promise<void> {
    const { files, log, isCurrent } = this.#options;
    if (!isCurrent(this)) return;
    const managers = message.managers.length > 0 ? message.managers : this.#state.managers;
    const { rights } = message;
    if (!isDeepStrictEqual([managers, rights], [this.#state.managers, this.#state.rights])) {
      await this.#remember({ managers, rights });
    }
    if (message.root !== undefined) await this.#certificate.follow(message.root);
    const { role, raftId } = message;
    if (role !== this.#state.role || raftId !== this.#state.raftId) {
      log.info({ role, raftId }, role === "manager" ? "promoted to manager" : "demoted to worker");
      await this.#stopManager();
      // Durable before anything is undone: under its old Raft id this node must never run again.
      await this.#remember({ role, raftId, raftBegun: false });
      await files.removeOtherLogs(raftId);
      // A worker has no state of the cluster to lock, and starts without anybody.
      if (role === "worker") await files.keyFile.lockWith(null);
      // The node missed its demotion. Managers that know only of the demotion refuse the key that it had then.
      else if (this.#isCertified()) this.#certificate.renewSoon();
    }
    await this.#settleRole();
  }

  /** Makes certificate and manager what the role says; tried again until a manager has given the certificate. */
  async #settleRole(): Promise<void> {
    const { clock, log, changes, isCurrent, onFatal } = this.#options;
    try {
      if (!this.#isCertified()) await this.#certificate.renew();
      if (this.#state.role === "manager" && this.#opened === null) await this.#startManager(false);
    } catch (error) {
      if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
      log.warn({ error: error.message }, "taking up this node's role is tried again");
      this.#cancelRole();
      this.#cancelRole = clock.wakeAt(after(clock.now(), roleAgainMs), () => {
        changes
          .run(async () => {
            if (isCurrent(this)) await this.#settleRole();
          })
          .catch(onFatal);
      });
    }
  }

  #remember(change: Partial<SwarmState>): Promise<void> {
    return this.#options.saves.run(async () => {
      const state = { ...this.#state, ...change };
      await this.#options.files.saveState(state);
      this.#state = state;
    });
  }
}

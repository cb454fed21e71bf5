/**
 * This node's membership in one swarm: its state and certificate, and the listener, manager and
 * agent that depend on them.
 */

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
import type { ControlFeature } from "../manager/hooks.ts";
import type { Manager } from "../manager/manager.ts";
import { noLeaderText } from "../manager/raft-proposals.ts";
import type { NodeDescription } from "../model/node.ts";
import type { ActionGroup } from "../store/types.ts";
import type { Channel } from "../wire/channel.ts";
import { clusterPaths, type ToAgent, type ToManager } from "../wire/session.ts";
import {
  describeOtherAddresses,
  dialAddress,
  lostAddressText,
  type NodeNetworkContext,
  resolveOwnAddresses,
  thisHost,
} from "./advertised-addresses.ts";
import type { AgentHandle, AgentOptions } from "./agent-contract.ts";
import { watchUnlockKey } from "./autolock.ts";
import { clonedText, hiddenManagerText, outdatedLogText, removedText } from "./docker-messages.ts";
import { ManagerRoutes } from "./manager-routes.ts";
import { NodeCertificate } from "./node-certificate.ts";
import { type OpenedManager, openManager } from "./open-manager.ts";
import { SwarmAccess } from "./swarm-access.ts";
import type { SwarmFiles, SwarmState } from "./swarm-state.ts";
import { waitUntilReady } from "./until-ready.ts";

/** The delay before this node retries switching to its role or listening on its address. */
const retryMs = 5_000;

export interface MembershipOptions {
  readonly features: readonly ControlFeature[];
  readonly files: SwarmFiles;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly describe: (context: NodeNetworkContext) => Promise<NodeDescription>;
  /**
   * Opens the worker's database without starting the agent. Throws an error that names the database
   * if it is corrupt.
   */
  readonly openAgent: (options: AgentOptions) => Promise<AgentHandle>;
  readonly handlers: Omit<ClusterHandlers, "access">;
  /** The queue that serializes changes to the node's membership and role. */
  readonly changes: SerialQueue;
  /**
   * The queue that serializes state saves, so that a save of some fields does not undo an earlier
   * save of others.
   */
  readonly saves: SerialQueue;
  /** Returns false once the node has left this swarm. */
  readonly isCurrent: (membership: SwarmMembership) => boolean;
  /** Called when the local manager has been opened, and with null just before it is closed. */
  readonly onManager: (manager: Manager | null) => void;
  /** Called if the manager's log cannot be written. The process must then exit. */
  readonly onFatal: (error: Error) => void;
  readonly timeouts: Timeouts;
}

export class SwarmMembership {
  readonly #options: MembershipOptions;
  #state: SwarmState;
  readonly #certificate: NodeCertificate;
  readonly #access: SwarmAccess;
  readonly #routes: ManagerRoutes;
  #listener: ClusterListener | null = null;
  #openedManager: OpenedManager | null = null;
  #agent: AgentHandle | null = null;
  #stopWatchingUnlockKey: () => Promise<void> = async () => {};
  #cancelRoleRetry: () => void = () => {};
  #cancelListenerRetry: () => void = () => {};
  #isListenAddressMissing = false;
  #isClosed = false;
  #rejectionReason: string | null = null;
  /** Ends a wait for the node to become ready. */
  #onRemoved: (error: Error) => void = () => {};
  #addressProblem: string | null = null;
  /** The address of the manager that was reached most recently. */
  #lastReachedManager = "";

  /**
   * `identity` is null while the node's key is locked. In that state, the node only keeps its
   * existing tasks running.
   */
  constructor(state: SwarmState, identity: TlsIdentity | null, options: MembershipOptions) {
    this.#state = state;
    this.#options = options;
    this.#routes = new ManagerRoutes({
      state: () => this.#state,
      save: (change) => this.#saveIfPossible(change),
      host: thisHost,
    });
    this.#access = new SwarmAccess({
      clock: monotonic(options.clock),
      summary: state.rights,
      queryManager: (nodeId) =>
        this.askManagers((address, tls) => requestNodeRights(address, tls, nodeId)),
    });
    this.#certificate = new NodeCertificate(identity, {
      ...options,
      managers: () => {
        const { managers, clusterAddress } = this.#state;
        // Try this node's own manager last, because it may be unable to reach the other managers
        // without a valid certificate.
        const others = managers.filter((address) => address !== clusterAddress);
        const ownAddresses = managers.filter((address) => address === clusterAddress);
        return [...others, ...ownAddresses].map((address) => dialAddress(this.#state, address));
      },
      request: requestRenewal,
      certifyLocally: async (csrPem) =>
        (await this.#openedManager?.manager.issueOwnCertificate(csrPem, this.#state.nodeId)) ??
        null,
      onChange: (changed) => {
        this.#listener?.setIdentity(changed);
        this.#agent?.describe();
      },
    });
  }

  get state(): SwarmState {
    return this.#state;
  }

  /** The node's TLS identity. Throws Docker's error while the node's key is locked. */
  get identity(): TlsIdentity {
    return this.#certificate.identity;
  }

  get isLocked(): boolean {
    return this.#certificate.isLocked;
  }

  /** The local manager and its transport, or null on a worker. */
  get opened(): OpenedManager | null {
    return this.#openedManager;
  }

  /** The reason why the cluster rejects this node, or null if it is accepted. */
  get refusal(): string | null {
    return (
      this.#rejectionReason ??
      this.#certificate.expiryProblem ??
      (this.#hasOutdatedLog() ? outdatedLogText : null)
    );
  }

  /** The reason why this node cannot communicate with the cluster, or an empty string if it can. */
  get problem(): string {
    const quorumProblem = this.opened !== null && this.isDisconnected ? noLeaderText : null;
    return (
      this.refusal ?? this.#getAddressProblem() ?? this.#agent?.problem() ?? quorumProblem ?? ""
    );
  }

  /** True if the host no longer has an address that the node advertises. */
  get hasLostAddress(): boolean {
    return this.#getAddressProblem() !== null;
  }

  #getAddressProblem(): string | null {
    if (!this.#isListenAddressMissing) return this.#addressProblem;
    return lostAddressText(this.#state, this.#state.listenHost, "--listen-addr");
  }

  /** True if no manager responds, or if the managers have no leader. */
  get isDisconnected(): boolean {
    const { opened } = this;
    if (opened !== null) return opened.manager.raft.status().leader === null;
    return this.#agent?.problem() != null;
  }

  /**
   * Reads everything that may be corrupt before anything starts, so that a node never starts
   * partially.
   */
  async open(): Promise<void> {
    if (this.isLocked) return await this.#openAgent();
    await this.#options.files.removeOtherLogs(this.#state.raftId);
    if (this.#hasCertificateForRole() && this.#needsManager()) {
      await this.#openManager(false).catch((error: unknown) => {
        // A node that was promoted on a full disk starts without its log, and `run` tries again.
        if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
      });
    }
    await this.#openAgent();
    await this.#resumeListener();
  }

  /** Starts the components that `open` has prepared. */
  async run(): Promise<void> {
    if (this.isLocked) return await this.#agent?.start();
    const hasCertificateForRole = this.#hasCertificateForRole();
    if (this.#openedManager !== null) this.#runManager();
    await this.#agent?.start();
    this.#certificate.startAutoRenewal();
    const lacksManager = this.#needsManager() && this.#openedManager === null;
    if (!hasCertificateForRole || lacksManager) await this.#applyRole();
  }

  /** Creates a new cluster with the initial `rows` and this node as its manager. */
  async createCluster(rows: ActionGroup): Promise<void> {
    const { files } = this.#options;
    await this.#startListener();
    await files.erase();
    await files.saveIdentity(this.identity);
    const manager = await this.#startManager(true);
    await manager.raft.propose([rows]);
    await files.saveState(this.#state);
    await this.#startAgentAndWait();
  }

  /** Starts the node in a cluster that has just admitted it. */
  async startAfterJoin(): Promise<void> {
    const { files } = this.#options;
    await this.#startListener();
    await files.erase();
    await files.saveIdentity(this.identity);
    await files.saveState(this.#state);
    if (this.#state.role === "manager") await this.#startManager(false);
    await this.#startAgentAndWait();
  }

  /** Stops and removes this node's tasks. */
  async removeTasks(): Promise<void> {
    await this.#agent?.leave();
    this.#agent = null;
  }

  /** Notifies the leader that this daemon is stopping, so that its tasks stay in service. */
  async announceStop(): Promise<void> {
    await this.#agent?.announceStop();
  }

  get hostShutdown(): AgentHandle["hostShutdown"] | null {
    return this.#agent?.hostShutdown ?? null;
  }

  /**
   * Sends a request to the first available manager. This node's own manager is tried first, then
   * the one that was reached most recently.
   */
  async askManagers<T>(
    request: (address: string, identity: TlsIdentity) => Promise<T>,
  ): Promise<T> {
    const { clusterAddress, managers } = this.#state;
    const preferred = [
      this.#openedManager === null ? "" : clusterAddress,
      this.#lastReachedManager,
    ];
    const known = preferred.filter((address) => managers.includes(address));
    let problem: unknown = failure("unavailable", "no manager is known");
    for (const address of new Set([...known, ...managers])) {
      try {
        const response = await request(dialAddress(this.#state, address), this.identity);
        this.#lastReachedManager = address;
        return response;
      } catch (error) {
        if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
        problem = error;
      }
    }
    throw problem;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#certificate.close();
    this.#cancelRoleRetry();
    this.#cancelListenerRetry();
    await this.#agent?.stop();
    await this.#stopManager();
    await this.#listener?.close();
  }

  #hasCertificateForRole(): boolean {
    return this.#certificate.hasRole(this.#state.role);
  }

  #needsManager(): boolean {
    return this.#state.role === "manager" && !this.#hasOutdatedLog();
  }

  #hasOutdatedLog(): boolean {
    return this.#state.raftId !== null && this.#state.outdatedRaftId === this.#state.raftId;
  }

  /**
   * Stops the manager for good under this Raft ID, because it could help to elect a leader that
   * lacks committed entries. The node keeps running its tasks.
   */
  #retireRaftId(raftId: string): void {
    const { log, changes, isCurrent, onFatal } = this.#options;
    log.error({ raftId }, outdatedLogText);
    changes
      .run(async () => {
        if (!isCurrent(this) || this.#state.raftId !== raftId) return;
        await this.#saveState({ outdatedRaftId: raftId });
        await this.#stopManager();
      })
      .catch(onFatal);
  }

  /**
   * Starts the listener, unless the host lacks its address. The daemon must run without it, because
   * the commands that change the address need the API.
   */
  async #resumeListener(): Promise<void> {
    try {
      await this.#startListener();
      this.#isListenAddressMissing = false;
    } catch (error) {
      const cause = (error as Error).cause as NodeJS.ErrnoException | undefined;
      if (cause?.code !== "EADDRNOTAVAIL") throw error;
      this.#isListenAddressMissing = true;
      const { clock, changes, isCurrent, onFatal } = this.#options;
      this.#cancelListenerRetry = clock.wakeAt(after(clock.now(), retryMs), () => {
        changes
          .run(async () => {
            if (isCurrent(this)) await this.#resumeListener();
          })
          .catch(onFatal);
      });
    }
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

  async #startManager(isNewCluster: boolean): Promise<Manager> {
    await this.#openManager(isNewCluster);
    return this.#runManager();
  }

  /** Reads the manager's log without starting the manager. */
  async #openManager(isNewCluster: boolean): Promise<void> {
    assert(this.#openedManager === null, "no manager is open on this node yet");
    const { files, clock, random, log, onFatal, timeouts } = this.#options;
    const raftId = present(this.#state.raftId, "a manager's raft id");
    const dial = (manager: string, path: string) =>
      this.#routes.connect(manager, (address) =>
        openSocket(address, path, this.identity, timeouts.factor),
      );
    const opened = await openManager({
      features: this.#options.features,
      directory: files.raftDirectory(raftId),
      keyFile: files.keyFile,
      raftId,
      isNewCluster,
      hasExistingLog: this.#state.raftBegun,
      identity: () => this.identity,
      dial: (address) => dial(address, clusterPaths.raft),
      routeTo: (address) => dialAddress(this.#state, address),
      dialRelay: async (address) => createWebSocketChannel(await dial(address, clusterPaths.relay)),
      timeouts,
      clock,
      random,
      log,
      onFatal,
      onOutdatedLog: () => this.#retireRaftId(raftId),
    });
    try {
      // Record durably that the log exists before the manager casts its first vote.
      if (!isNewCluster && !this.#state.raftBegun) await this.#saveState({ raftBegun: true });
    } finally {
      // Set this last, so that the API does not see a promoted node's manager before it starts.
      this.#openedManager = opened;
    }
  }

  #runManager(): Manager {
    const opened = present(this.#openedManager, "an opened manager");
    const { manager } = opened;
    this.#options.onManager(manager);
    manager.start();
    this.#access.setManager(manager);
    const { clock, log, files } = this.#options;
    this.#stopWatchingUnlockKey = watchUnlockKey({
      keyFile: files.keyFile,
      opened,
      clock,
      log,
      renew: () => this.#certificate.renewSoon(),
    });
    return manager;
  }

  async #stopManager(): Promise<void> {
    const opened = this.#openedManager;
    if (opened === null) return;
    this.#openedManager = null;
    this.#access.setManager(null);
    this.#options.onManager(null);
    await this.#stopWatchingUnlockKey();
    await opened.stop();
  }

  async #startAgentAndWait(): Promise<void> {
    await this.#openAgent();
    await this.#agent?.start();
    await this.untilReady();
    this.#certificate.startAutoRenewal();
  }

  /**
   * Resolves when the cluster has recorded this node as ready. Rejects with Docker's error after a
   * timeout.
   */
  async untilReady(): Promise<void> {
    const { managers } = this.#state;
    const removal = new Promise<never>((_, reject) => {
      this.#onRemoved = reject;
    });
    const ready = waitUntilReady(
      this.#agent,
      this.#openedManager?.manager,
      managers,
      this.#options.clock,
      this.#options.timeouts,
    );
    await Promise.race([ready, removal]).catch((error: unknown) => {
      // The managers have answered, so the advice about the firewall would be wrong.
      if (this.#rejectionReason !== null) throw failure("unavailable", this.#rejectionReason);
      const { role, asked, clusterAddress, nodeId } = this.#state;
      if (role !== "manager" || asked?.here !== false) throw error;
      throw failure("unavailable", hiddenManagerText(clusterAddress, nodeId), error);
    });
  }

  async #openAgent(): Promise<void> {
    const { files, log, openAgent, describe, changes } = this.#options;
    this.#agent = await openAgent({
      nodeId: this.#state.nodeId,
      clusterAddress: () => this.#state.clusterAddress,
      describe: async (peers) => {
        await this.#refreshAddresses();
        const { dataPathAddress } = this.#state;
        await this.#routes.refresh();
        const description = {
          ...(await describe({ dataPathAddress, peers, isAlone: this.#isOnlyNode() })),
          ...(await describeOtherAddresses(this.#state)),
        };
        return this.isLocked
          ? description
          : { ...description, certificate: this.#certificate.digests };
      },
      databaseDirectory: files.workerDirectory,
      meshFile: files.meshFile,
      listener: {
        host: this.#state.listenHost,
        port: this.#state.listenPort,
        accept: (socket) => (this.#listener ? this.#listener.accept(socket) : socket.destroy()),
      },
      managers: this.#state.managers,
      timeouts: this.#options.timeouts,
      connect: (address, timeoutFactor) => this.#connect(address, timeoutFactor),
      onMembership: (message) => {
        // Apply rights immediately, because the queue may be blocked by a certificate renewal.
        this.#access.setSummary(message.rights);
        changes
          .run(() => this.#applyMembership(message))
          .catch((error: unknown) =>
            log.warn(
              { error: errorMessage(error) },
              "applying the cluster's membership message failed",
            ),
          );
      },
      onRefused: (reason) => {
        if (reason === "removed") this.#setRemoved(true);
        this.#markRejected(reason === "duplicate" ? clonedText : removedText);
      },
      onRegistered: () => {
        this.#rejectionReason = null;
        // The swarm was restored from a backup that was taken before the removal.
        this.#setRemoved(false);
      },
    });
    if (this.#state.isRemoved !== true) return;
    this.#rejectionReason = removedText;
    this.#agent.setRemoved(true);
  }

  /** The removal is saved, because no manager may be reachable after the next restart. */
  #setRemoved(isRemoved: boolean): void {
    this.#agent?.setRemoved(isRemoved);
    if (isRemoved) this.#onRemoved(failure("unavailable", removedText));
    if (isRemoved !== (this.#state.isRemoved ?? false)) void this.#saveIfPossible({ isRemoved });
  }

  #isOnlyNode(): boolean {
    const nodeCount = this.#openedManager?.manager.store.view().table("nodes").size ?? 0;
    return this.#state.role === "manager" && this.#state.managers.length <= 1 && nodeCount <= 1;
  }

  async #connect(address: string, timeoutFactor: number): Promise<Channel<ToManager, ToAgent>> {
    try {
      const session = await this.#routes.connect(address, (chosen) =>
        openSession(chosen, this.identity, timeoutFactor),
      );
      this.#lastReachedManager = address;
      return session;
    } catch (error) {
      // Only a removed node's certificate is forbidden from opening a session.
      if (error instanceof ShoalError && error.code === "forbidden") {
        this.#setRemoved(true);
        this.#markRejected(removedText);
      }
      // The certificate has expired, or the root was rotated while this node was offline.
      if (error instanceof ShoalError && error.code === "unauthorized") {
        this.#certificate.renewSoon();
      }
      throw error;
    }
  }

  #markRejected(reason: string): void {
    if (this.#rejectionReason === reason) return;
    const { log, changes } = this.#options;
    log.error({ nodeId: this.#state.nodeId }, reason);
    this.#rejectionReason = reason;
    // Stop the manager, because only one Raft peer may use its ID. If the cluster accepts the node
    // again, it resumes its role.
    changes
      .run(() => this.#stopManager())
      .catch((error: unknown) =>
        log.warn({ error: errorMessage(error) }, "stopping this node's manager failed"),
      );
  }

  /**
   * Rechecks the node's addresses, which can change. Saves new addresses so that other nodes learn
   * them, and warns if an address is gone.
   */
  async #refreshAddresses(): Promise<void> {
    const previousState = this.#state;
    const { log } = this.#options;
    const { problem, clusterAddress, dataPathAddress } = await resolveOwnAddresses(previousState);
    if (problem !== null && problem !== this.#addressProblem) log.warn({}, problem);
    this.#addressProblem = problem;
    if (
      clusterAddress === previousState.clusterAddress &&
      dataPathAddress === previousState.dataPathAddress
    ) {
      return;
    }
    log.info({ clusterAddress, dataPathAddress }, "this node's address has changed");
    const managers = this.#state.managers.map((address) =>
      address === previousState.clusterAddress ? clusterAddress : address,
    );
    await this.#saveState({ clusterAddress, dataPathAddress, managers });
  }

  /** Applies a membership message, which carries the managers' addresses and this node's role. */
  async #applyMembership(message: Extract<ToAgent, { kind: "membership" }>): Promise<void> {
    const { files, log, isCurrent } = this.#options;
    if (!isCurrent(this)) return;
    const managers = message.managers.length > 0 ? message.managers : this.#state.managers;
    const known = {
      managers,
      rights: message.rights,
      managerAlternatives: message.managerAlternatives,
    };
    const { rights, managerAlternatives } = this.#state;
    if (
      !isDeepStrictEqual(known, { managers: this.#state.managers, rights, managerAlternatives })
    ) {
      await this.#saveState(known);
      await this.#routes.refresh();
    }
    if (message.root !== undefined) await this.#certificate.applyTrustedRoot(message.root);
    const { role, raftId } = message;
    if (role !== this.#state.role || raftId !== this.#state.raftId) {
      log.info({ role, raftId }, role === "manager" ? "promoted to manager" : "demoted to worker");
      await this.#stopManager();
      // Save the new role before removing anything, because this node must never run with its old
      // Raft ID again.
      await this.#saveState({ role, raftId, raftBegun: false });
      await files.removeOtherLogs(raftId);
      // A worker has no cluster state to protect, and must be able to start without an unlock key.
      if (role === "worker") await files.keyFile.lockWith(null);
      // The node was demoted and promoted again without noticing the demotion. Renew its key,
      // because managers that know only of the demotion reject the old key.
      else if (this.#hasCertificateForRole()) this.#certificate.renewSoon();
    }
    await this.#applyRole();
  }

  /**
   * Gets a certificate for the node's role and starts the manager if the role requires it. Retries
   * until a manager has issued the certificate.
   */
  async #applyRole(): Promise<void> {
    const { clock, log, changes, isCurrent, onFatal } = this.#options;
    try {
      if (!this.#hasCertificateForRole()) await this.#certificate.renew();
      if (this.#needsManager() && this.#openedManager === null) await this.#startManager(false);
    } catch (error) {
      if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
      log.warn({ error: error.message }, "failed to switch this node to its role; retrying");
      this.#cancelRoleRetry();
      this.#cancelRoleRetry = clock.wakeAt(after(clock.now(), retryMs), () => {
        changes
          .run(async () => {
            if (isCurrent(this)) await this.#applyRole();
          })
          .catch(onFatal);
      });
    }
  }

  /** These fields also apply if they cannot be saved, because the node can learn them again. */
  #saveIfPossible(change: Pick<SwarmState, "managerRoutes" | "isRemoved">): Promise<void> {
    const { saves, files, isCurrent, log } = this.#options;
    return saves.run(async () => {
      this.#state = { ...this.#state, ...change };
      if (this.#isClosed || !isCurrent(this)) return;
      await files
        .saveState(this.#state)
        .catch((error: unknown) =>
          log.warn({ error: errorMessage(error) }, "saving the node's swarm state failed"),
        );
    });
  }

  #saveState(change: Partial<SwarmState>): Promise<void> {
    return this.#options.saves.run(async () => {
      const state = { ...this.#state, ...change };
      await this.#options.files.saveState(state);
      this.#state = state;
    });
  }
}

/** This node's place in a swarm: none, joining, worker or manager; and the ways between them. */

import type { AdvertisedAddresses, InitRequest, JoinSwarmRequest } from "../backend/swarm.ts";
import type { LocalSwarm } from "../backend/system.ts";
import { type FindImage, ImageNameServer } from "../image/store/content/image-names.ts";
import { rootDigest } from "../io/cluster/certificates.ts";
import type { ClusterHandlers, TlsIdentity } from "../io/cluster/listener.ts";
import { present } from "../lib/assert.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import { SerialQueue } from "../lib/serial-queue.ts";
import { Timeouts } from "../lib/timeouts.ts";
import { parseTokenDigest } from "../manager/ca/join-token.ts";
import { rotationWarnings } from "../manager/ca/root-rotation.ts";
import { readUnlockKey } from "../manager/ca/unlock-key.ts";
import { requireCluster } from "../manager/control/swarm.ts";
import { encryptionWarnings } from "../manager/encryption-warnings.ts";
import { swarmLabelWarnings } from "../manager/label-warnings.ts";
import type { Manager } from "../manager/manager.ts";
import { mtuWarnings } from "../manager/network-mtu.ts";
import { massOutageWarnings } from "../manager/silence-controller.ts";
import { thisHost } from "./advertised-addresses.ts";
import { clusterHandlers } from "./cluster-handlers.ts";
import {
  alreadyInSwarmText,
  leaveLockedText,
  leaveText,
  lockedText,
  notManagerText,
  workerText,
} from "./docker-messages.ts";
import { firstManagerState, prepareNewCluster } from "./init-cluster.ts";
import { firstManager, joinCluster } from "./join.ts";
import type { BackupContent } from "./recovery/backup-content.ts";
import { initializeAsOnlyManager, readManagerLog } from "./recovery/manager-log.ts";
import { resolveSingleManagerAddresses } from "./single-manager-addresses.ts";
import { type MembershipOptions, SwarmMembership } from "./swarm-membership.ts";
import type { SwarmState } from "./swarm-state.ts";

export interface SwarmNodeOptions
  extends Pick<
    MembershipOptions,
    "files" | "clock" | "random" | "log" | "describe" | "openAgent" | "onFatal"
  > {
  /** The daemon's `--slowdown`. Absent: 1. */
  readonly slowdown?: number | undefined;
  readonly taskLogs: (query: URLSearchParams, signal: AbortSignal) => AsyncIterable<string>;
  /** This node's images for others. */
  readonly blobs: ClusterHandlers["blobs"];
  /** Answers nodes that ask this manager for an image by its name. */
  readonly findImage: FindImage;
  /** Another manager's connection to this node's API. */
  readonly engine: ClusterHandlers["engine"];
  readonly networkCheck: ClusterHandlers["networkCheck"];
  /** Gives back what containers of users have of the swarm, while its managers can still be asked. */
  readonly beforeLeave: () => Promise<void>;
}
export interface SwarmNode {
  /** Goes on with the swarm that this node was in. Throws naming the file when what it kept is damaged. */
  resume(): Promise<void>;
  /** Resolves with the id of this node. */
  init(request: InitRequest): Promise<string>;
  /** Takes the place of the manager that took the backup. Resolves with its id. */
  restore(backup: BackupContent, addresses: AdvertisedAddresses): Promise<string>;
  join(request: JoinSwarmRequest): Promise<void>;
  leave(force: boolean): Promise<void>;
  /** Gives the unlock key of a locked manager. Throws docker's words when it is another one. */
  unlock(unlockKey: string): Promise<void>;
  local(): LocalSwarm;
  /** This node's manager. Throws docker's "This node is not a swarm manager. …". */
  manager(): Manager;
  managerOrNull(): Manager | null;
  /** For calls to other nodes. */
  identity(): TlsIdentity;
  state(): SwarmState | null;
  /** The answer of the first manager that can be asked; null outside of a swarm. Rejects unavailable before resume() has looked. */
  askManagers<T>(ask: (address: string, identity: TlsIdentity) => Promise<T>): Promise<T | null>;
  /** Told when a manager was opened or closed here. */
  onManager(observe: (manager: Manager | null) => void): void;
  /** Returns the agent's steps of a host shutdown, or null outside of a swarm. */
  hostShutdown(): SwarmMembership["hostShutdown"];
  stop(): Promise<void>;
}

/** The node's swarm side; resume() or init() or join() sets it going. */
export function createSwarmNode(options: SwarmNodeOptions): SwarmNode {
  return new NodeInSwarm(options);
}

class NodeInSwarm implements SwarmNode {
  readonly #options: MembershipOptions;
  readonly #beforeLeave: SwarmNodeOptions["beforeLeave"];
  /** Init, join, leave, promotion and demotion wait for each other. */
  readonly #changes = new SerialQueue();
  readonly #managerObservers: ((manager: Manager | null) => void)[] = [];
  #membership: SwarmMembership | null = null;
  #joining = false;
  #hasResumed = false;
  #unwatchEventLoop: () => void = () => {};

  constructor(options: SwarmNodeOptions) {
    this.#beforeLeave = options.beforeLeave;
    this.#options = {
      ...options,
      timeouts: new Timeouts(options.clock, options.slowdown),
      handlers: clusterHandlers({
        caPem: () => this.identity().caPem,
        options: () => this.#membership?.opened ?? null,
        anyManager: () => {
          const state = this.state();
          return state?.managers.find((address) => address !== state.clusterAddress) ?? null;
        },
        taskLogs: options.taskLogs,
        blobs: options.blobs,
        imageNames: new ImageNameServer(options.findImage, options.log),
        engine: options.engine,
        networkCheck: options.networkCheck,
      }),
      changes: this.#changes,
      saves: new SerialQueue(),
      isCurrent: (membership) => this.#membership === membership,
      onManager: (manager) => {
        for (const observe of this.#managerObservers) observe(manager);
      },
    };
  }

  async resume(): Promise<void> {
    this.#unwatchEventLoop = this.#options.timeouts.watchEventLoop();
    await this.#changes.run(() => this.#resumeSaved());
    this.#hasResumed = true;
  }

  async #resumeSaved(): Promise<SwarmMembership | null> {
    const saved = await this.#options.files.load();
    if (saved === null) return null;
    const membership = new SwarmMembership(saved.state, saved.identity, this.#options);
    this.#membership = membership;
    try {
      await membership.open();
    } catch (error) {
      this.#membership = null;
      await membership.close();
      throw error;
    }
    await membership.run();
    return membership;
  }

  unlock(unlockKey: string): Promise<void> {
    return this.#changes.run(async () => {
      const membership = this.#membership;
      if (membership === null) throw failure("unavailable", notManagerText);
      if (!membership.isLocked) throw failure("conflict", "swarm is not locked");
      const { keyFile } = this.#options.files;
      if (!(await keyFile.unlock(readUnlockKey(unlockKey)))) {
        throw failure("unauthorized", "swarm could not be unlocked: invalid key provided");
      }
      await membership.close();
      try {
        await this.#resumeSaved();
      } catch (error) {
        keyFile.forgetUnlockKey();
        await this.#resumeSaved();
        const why = errorMessage(error);
        throw failure("internal", `swarm component could not be started: ${why}`, error);
      }
    });
  }

  init(request: InitRequest): Promise<string> {
    return this.#changes.run(async () => {
      const membership = this.#membership;
      if (membership !== null) {
        if (!request.forceNewCluster) throw failure("unavailable", alreadyInSwarmText);
        return await this.#goOnAlone(membership, request);
      }
      const { state, identity, rows } = await prepareNewCluster(request, this.#options);
      await this.#begin(state, identity, (membership) => membership.found(rows));
      return state.nodeId;
    });
  }

  /** `--force-new-cluster`: this manager leads a cluster of one, with all that it knows. Whatever fails, the node goes on with what is on its disk. */
  async #goOnAlone(before: SwarmMembership, request: InitRequest): Promise<string> {
    const { files, log, random, clock } = this.#options;
    const { raftId } = before.state;
    if (raftId === null) throw failure("unavailable", workerText);
    if (before.isLocked) throw failure("unavailable", lockedText);
    const addresses = resolveSingleManagerAddresses(
      request,
      before.state,
      await thisHost.interfaces(),
    );
    const state = { ...addresses, raftId: random.id(), raftBegun: true };
    // Containers go on: the worker's database says which are whose.
    await before.close();
    try {
      const copy = await files.copyAside(clock.now());
      log.warn({ copy }, "making a cluster of this manager alone; its state was copied before");
      const kept = await readManagerLog(raftId, this.#options);
      await initializeAsOnlyManager(kept, state, givenSpec(request), this.#options);
    } finally {
      await this.#resumeSaved();
    }
    await this.#membership?.untilReady();
    return state.nodeId;
  }

  restore(backup: BackupContent, addresses: AdvertisedAddresses): Promise<string> {
    return this.#changes.run(async () => {
      if (this.#membership !== null) throw failure("unavailable", alreadyInSwarmText);
      const { files, random } = this.#options;
      const { id: clusterId, dataPathPort } = requireCluster(backup.store.view());
      const founding = await firstManagerState({ ...addresses, dataPathPort }, random);
      const state = { ...founding, nodeId: backup.nodeId, clusterId };
      await files.erase();
      try {
        await initializeAsOnlyManager(backup, state, {}, this.#options);
        const membership = await this.#resumeSaved();
        await membership?.untilReady();
      } catch (error) {
        if (this.#membership === null) await files.erase();
        throw error;
      }
      return state.nodeId;
    });
  }

  join(request: JoinSwarmRequest): Promise<void> {
    return this.#changes.run(async () => {
      const membership = this.#membership;
      if (membership !== null) return await this.#findManagers(membership, request);
      this.#joining = true;
      try {
        const { state, identity } = await joinCluster(request, this.#options.timeouts);
        await this.#begin(state, identity, (membership) => membership.enter());
      } finally {
        this.#joining = false;
      }
    });
  }

  /** Joining the swarm that it is in tells a node that has lost its managers where they are: its id, labels and tasks stay. */
  async #findManagers(before: SwarmMembership, request: JoinSwarmRequest): Promise<void> {
    if (before.isLocked || !before.isAlone) throw failure("unavailable", alreadyInSwarmText);
    const digest = parseTokenDigest(request.joinToken);
    if (digest !== rootDigest(before.identity.caPem))
      throw failure("unavailable", alreadyInSwarmText);
    const address = await firstManager(request.remoteAddresses, digest);
    await before.close();
    try {
      await this.#options.files.saveState({ ...before.state, managers: [address] });
    } finally {
      await this.#resumeSaved();
    }
    await this.#membership?.untilReady();
  }

  leave(force: boolean): Promise<void> {
    return this.#changes.run(async () => {
      const membership = this.#membership;
      if (membership === null) throw failure("unavailable", "This node is not part of a swarm");
      const { opened, refusal } = membership;
      if (membership.isLocked && !force) throw failure("unavailable", leaveLockedText);
      if (opened !== null && !force && refusal === null) {
        throw failure("unavailable", leaveText(opened.manager));
      }
      await this.#beforeLeave();
      this.#membership = null;
      await membership.removeTasks();
      await membership.close();
      await this.#options.files.erase();
      this.#options.log.info({ nodeId: membership.state.nodeId }, "left the swarm");
    });
  }

  stop(): Promise<void> {
    this.#unwatchEventLoop();
    return this.#changes.run(async () => {
      const membership = this.#membership;
      this.#membership = null;
      await membership?.announceStop();
      await membership?.close();
    });
  }

  local(): LocalSwarm {
    const { clock } = this.#options;
    const membership = this.#membership;
    const state = membership?.state;
    const manager = membership?.refusal === null ? (membership.opened?.manager ?? null) : null;
    const view = manager?.store.view();
    const nodes = view === undefined ? [] : [...view.table("nodes").all()];
    const [cluster] = view === undefined ? [] : view.table("clusters").all();
    return {
      state: this.#stateName(),
      nodeId: state?.nodeId ?? "",
      nodeAddress: state?.clusterAddress.replace(/:\d+$/, "") ?? "",
      error: membership?.isLocked ? lockedText : (membership?.problem ?? ""),
      controlAvailable: manager !== null,
      managers:
        manager === null
          ? (state?.managers ?? []).map((address) => ({ nodeId: "", address }))
          : nodes.flatMap((row) =>
              row.manager === null ? [] : [{ nodeId: row.id, address: row.manager.address }],
            ),
      nodeCount: nodes.length,
      managerCount: nodes.filter((row) => row.manager !== null).length,
      cluster: cluster ?? null,
      // The warnings scan whole tables. Only `docker info` reads them, whereas every ping reads the rest.
      get warnings() {
        const rows = manager?.store.view();
        if (rows === undefined) return [];
        return [
          ...massOutageWarnings(rows),
          ...rotationWarnings(rows, clock.now()),
          ...swarmLabelWarnings(rows),
          ...encryptionWarnings(rows),
          ...mtuWarnings(rows),
        ];
      },
    };
  }

  manager(): Manager {
    const membership = this.#membership;
    if (membership === null) throw failure("unavailable", notManagerText);
    if (membership.isLocked) throw failure("unavailable", lockedText);
    if (membership.refusal !== null) throw failure("unavailable", membership.refusal);
    if (membership.opened === null) throw failure("unavailable", workerText);
    return membership.opened.manager;
  }

  hostShutdown(): SwarmMembership["hostShutdown"] {
    return this.#membership?.hostShutdown ?? null;
  }

  managerOrNull(): Manager | null {
    return this.#membership?.opened?.manager ?? null;
  }

  identity(): TlsIdentity {
    return present(this.#membership, "a swarm").identity;
  }

  state(): SwarmState | null {
    return this.#membership?.state ?? null;
  }

  async askManagers<T>(
    ask: (address: string, identity: TlsIdentity) => Promise<T>,
  ): Promise<T | null> {
    if (this.#membership !== null) return await this.#membership.askManagers(ask);
    if (this.#hasResumed) return null;
    throw failure("unavailable", "this node is about to take up its place in the swarm");
  }

  onManager(observe: (manager: Manager | null) => void): void {
    this.#managerObservers.push(observe);
  }

  #stateName(): LocalSwarm["state"] {
    if (this.#joining) return "pending";
    if (this.#membership === null) return "inactive";
    if (this.#membership.isLocked) return "locked";
    return this.#membership.refusal === null ? "active" : "error";
  }

  /** Starts a new membership; takes everything back when a part cannot start. */
  async #begin(
    state: SwarmState,
    identity: TlsIdentity,
    start: (membership: SwarmMembership) => Promise<void>,
  ): Promise<void> {
    const membership = new SwarmMembership(state, identity, this.#options);
    this.#membership = membership;
    try {
      await start(membership);
    } catch (error) {
      this.#membership = null;
      await membership.close();
      await this.#options.files.erase();
      throw error;
    }
  }
}

/** Settings that go with `--force-new-cluster`. Docker's command sends autolock as off when nobody named it. */
function givenSpec({ spec }: InitRequest): InitRequest["spec"] {
  const { autoLockManagers, ...given } = spec;
  return autoLockManagers === true ? spec : given;
}

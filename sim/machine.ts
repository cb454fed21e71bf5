/**
 * A machine in the simulated cluster. It consists of a daemon (an agent and, on managers, a
 * manager) and the state that survives a daemon restart.
 */

import type { FeatureHosts } from "../src/features/agent-parts.ts";
import { createAgentParts } from "../src/features/agent-parts.ts";
import { assert, present } from "../src/lib/assert.ts";
import { errorMessage } from "../src/lib/errors.ts";
import { silentLog } from "../src/lib/log.ts";
import { Timeouts } from "../src/lib/timeouts.ts";
import { currentLevel } from "../src/model/feature-level.ts";
import type { BootStatus, NodeDescription } from "../src/model/node.ts";
import type { PeerId } from "../src/raft/types.ts";
import { clusterPaths, type ToAgent, type ToManager } from "../src/wire/session.ts";
import {
  type Agent,
  type AgentMembership,
  type AgentOptions,
  createAgent,
} from "../src/worker/agent.ts";
import type { BackendChecker } from "./checkers/backends.ts";
import type { SafetyChecker } from "./checkers/safety.ts";
import { SimConditions } from "./conditions.ts";
import { createDisk, type SimDisk } from "./disk.ts";
import { SimMachineExecutor } from "./executor.ts";
import { openManager, type SimManager } from "./manager-host.ts";
import type { SimNetwork } from "./network.ts";
import { createSimNetworks } from "./networks.ts";
import type { SimRandom } from "./random.ts";
import { SimVolumeDisk } from "./volumes/disk.ts";
import { SimWorkerDb } from "./worker-db.ts";
import type { Process, World } from "./world.ts";

export interface MachineOptions {
  readonly world: World;
  readonly network: SimNetwork;
  readonly random: SimRandom;
  readonly safety: SafetyChecker;
  readonly backends: BackendChecker;
  readonly isPowered: (host: string) => boolean;
  /** Identifies the peer of a session, which has no certificate. */
  readonly findNodeId: (host: string) => string;
  readonly host: string;
  readonly nodeId: string;
  /** How far the wall clock is ahead, in ms. */
  readonly skewMs: number;
  readonly snapshots: { readonly interval: number; readonly keep: number };
}

/** The parts of a node that the agent acts through. */
export type NodeParts = Pick<AgentOptions, "executor" | "networks" | "load"> & FeatureHosts;

/** The swarm membership that the daemon persists across restarts. */
interface SavedMembership {
  raftId: PeerId | null;
  managers: readonly string[];
  founding: boolean;
}
/** The port of every machine's cluster listener. */
const clusterPort = 2377;

export class Machine {
  readonly host: string;
  /** A restore replaces it with the ID of the manager that took the backup. */
  nodeId: string;
  readonly clusterAddress: string;
  readonly disk: SimDisk;
  readonly executor: SimMachineExecutor;
  readonly volumeDisk: SimVolumeDisk;
  readonly conditions: SimConditions = new SimConditions();
  /** Replaces or wraps the simulated parts for each run of the daemon. */
  adaptParts: (parts: NodeParts, process: Process) => NodeParts = (parts) => parts;
  /** Called for each manager that the daemon starts, and with null at a demotion. */
  onManager: (manager: SimManager | null, process: Process) => void = () => {};
  /** Set for a machine that the swarm can reboot. */
  describeBoot: (() => BootStatus) | null = null;
  #powered = true;
  readonly #options: MachineOptions;
  readonly #db: SimWorkerDb;
  #savedMembership: SavedMembership | null = null;
  #process: Process | null = null;
  #manager: SimManager | null = null;
  #agent: Agent | null = null;
  #timeouts: Timeouts | null = null;
  #startCount = 0;
  #clockOffsetMs = 0;
  /**
   * The key of the root that signed this node's certificate. The simulator models no other part of
   * the certificate.
   */
  #issuerKey = "";
  /** Serializes daemon startup and membership updates. */
  #workQueue: Promise<void> = Promise.resolve();

  constructor(options: MachineOptions) {
    const { world, random, host, safety } = options;
    this.#options = options;
    this.host = host;
    this.nodeId = options.nodeId;
    this.clusterAddress = `${host}:${clusterPort}`;
    this.disk = createDisk(`${host}:raft`, world, random.fork("disk"), (disk, change) =>
      safety.saved(disk, change),
    );
    this.executor = new SimMachineExecutor(world, random.fork("executor"), host);
    this.volumeDisk = new SimVolumeDisk(world, random.fork("volumes"));
    this.#db = new SimWorkerDb(world, random.fork("db"), host);
  }

  /** True if the daemon is running. */
  get isUp(): boolean {
    return this.#process !== null;
  }
  /** Set while this machine's daemon runs a manager. */
  get manager(): SimManager | null {
    return this.#manager;
  }
  get agent(): Agent | null {
    return this.#agent;
  }
  get raftId(): PeerId | null {
    return this.#savedMembership?.raftId ?? null;
  }
  get powered(): boolean {
    return this.#powered;
  }
  get process(): Process | null {
    return this.#process;
  }

  /** Initializes or joins the cluster, and starts the daemon. */
  join(raftId: PeerId | null, managers: readonly string[], founding: boolean): void {
    assert(this.#savedMembership === null, `${this.host} joins once`);
    this.#savedMembership = { raftId, managers, founding };
    this.start();
  }

  /** Starts the daemon on a disk that has the log of a swarm with only this manager. */
  startAsOnlyManager(nodeId: string, raftId: PeerId): void {
    this.nodeId = nodeId;
    this.#savedMembership = { raftId, managers: [this.clusterAddress], founding: false };
    this.start();
  }

  /** Powers on the machine and starts the daemon. Does nothing if the daemon is already running. */
  start(): void {
    if (this.#process !== null || this.#savedMembership === null) return;
    this.#powered = true;
    this.#startCount += 1;
    const { world, network, random } = this.#options;
    const skewMs = this.#options.skewMs + this.#clockOffsetMs;
    const process: Process = { name: this.host, alive: true, pausedUntil: 0, skewMs };
    this.#process = process;
    this.#workQueue = Promise.resolve();
    this.#timeouts = new Timeouts(world.clock(process));
    this.#timeouts.watchEventLoop(() => this.#manager !== null);
    network.listen<unknown, never>(this.host, process, (channel, from, path) => {
      const manager = this.#manager?.manager;
      const identity = {
        nodeId: this.#options.findNodeId(from),
        clusterId: "sim",
        role: "worker",
      } as const;
      if (path === clusterPaths.relay) {
        if (manager === undefined) channel.close("not a manager");
        else manager.acceptRelay(channel, identity);
        return;
      }
      if (manager === undefined) {
        // A former manager redirects to another manager, because the agent may know no other
        // address.
        const others =
          this.#savedMembership?.managers.filter((address) => address !== this.clusterAddress) ??
          [];
        const leader = others.length === 0 ? null : random.pick(others);
        channel.send({ kind: "goodbye", reason: "not-leader", leader });
        channel.close("not a manager");
        return;
      }
      manager.acceptSession(channel, identity, from);
    });
    this.#enqueue(process, async () => {
      if (this.#savedMembership?.raftId != null) await this.#startManager(process);
      if (process.alive) await this.#startAgent(process);
    });
    world.addToTrace(`start ${this.host}`);
  }

  /** Simulates kill -9 of the daemon. Containers keep running. */
  crash(): void {
    if (this.#process === null) return;
    const process = this.#process;
    process.alive = false;
    this.#process = null;
    this.#manager = null;
    this.#agent = null;
    this.disk.crash();
    this.#db.crash();
    this.#options.network.crash(process, true);
    this.#options.world.addToTrace(`crash ${this.host}`);
  }

  /** Simulates SIGTERM: the daemon announces its stop and then exits. Containers keep running. */
  async stop(): Promise<void> {
    const process = this.#process;
    await this.#agent?.announceStop();
    if (this.#process === process) this.crash();
  }

  /** Simulates a power loss. Everything stops, and peers are not notified. */
  powerOff(): void {
    if (!this.#powered) return;
    const process = this.#process;
    this.#powered = false;
    if (process !== null) {
      process.alive = false;
      this.#process = null;
      this.#manager = null;
      this.#agent = null;
      this.disk.crash();
      this.#options.network.crash(process, false);
    }
    this.#db.powerOff();
    this.executor.powerOff();
    this.#options.backends.lostPower(this.nodeId);
    this.#options.world.addToTrace(`power off ${this.host}`);
  }

  /** Pauses the daemon, as SIGSTOP or a long garbage collection would. */
  pause(durationMs: number): void {
    if (this.#process === null) return;
    this.#process.pausedUntil = this.#options.world.after(durationMs);
  }

  /** Offsets the wall clock by `jumpMs`. 0 removes the offset. */
  setClockOffset(jumpMs: number): void {
    this.#clockOffsetMs = jumpMs;
    if (this.#process !== null) this.#process.skewMs = this.#options.skewMs + jumpMs;
  }

  async #startManager(process: Process): Promise<void> {
    const saved = this.#savedMembership;
    assert(saved?.raftId != null, "a manager has a Raft id");
    const { world, network, random, safety, host, snapshots } = this.#options;
    const opened = await openManager({
      world,
      network,
      random: random.fork(`manager ${this.#startCount}`),
      disk: this.disk,
      safety,
      process,
      timeouts: present(this.#timeouts, "a running daemon's timeouts"),
      host,
      raftId: saved.raftId,
      founding: saved.founding,
      isPowered: this.#options.isPowered,
      snapshots,
      onFatal: (error) => {
        if (!process.alive) return;
        if (!this.disk.syncFailed) {
          world.fail(`the manager of ${host} stopped: ${error.stack ?? error.message}`);
          return;
        }
        // Like the real daemon, exit the process when the Raft log fails.
        world.schedule(world.now(), `${host}:fatal`, () => {
          if (process.alive) this.crash();
        });
      },
    });
    if (!process.alive) return;
    this.#manager = opened;
    opened.manager.start();
    this.onManager(opened, process);
  }

  async #startAgent(process: Process): Promise<void> {
    const { world, network, random, host, backends } = this.#options;
    const { nodeId } = this;
    const parts = {
      volumeHost: this.volumeDisk.open(process),
      executor: this.executor.open(process),
      networks: createSimNetworks(world, random.fork("networks"), host, process, (taskIds) =>
        backends.applied(nodeId, taskIds),
      ),
    };
    const { executor, networks, load, ...hosts } = this.adaptParts(parts, process);
    const agent = createAgent({
      executor,
      networks,
      ...(load && { load }),
      createParts: (context) => createAgentParts(hosts, context),
      nodeId,
      clusterAddress: () => this.clusterAddress,
      managers: this.#savedMembership?.managers ?? [],
      connect: (address) =>
        network.connect<ToManager, ToAgent>(process, host, address.replace(/:\d+$/, "")),
      db: this.#db.open(process),
      conditions: this.conditions.open(process),
      clock: world.clock(process),
      random: random.fork(`agent ${this.#startCount}`),
      log: silentLog,
      timeouts: present(this.#timeouts, "a running daemon's timeouts"),
      describe: async () => ({
        ...describeNode(host, this.#issuerKey),
        ...(this.describeBoot && { boot: this.describeBoot() }),
      }),
      onGoodbye: (reason) => {
        if (reason === "removed") agent.setRemoved(true);
      },
      onMembership: (membership) =>
        this.#enqueue(process, () => this.#applyMembership(process, membership)),
    });
    this.#agent = agent;
    await agent.start();
  }

  /**
   * Switches to the role and Raft ID that the managers assigned. Mirrors
   * membership/swarm-membership.ts.
   */
  async #applyMembership(process: Process, membership: AgentMembership): Promise<void> {
    const saved = this.#savedMembership;
    if (!process.alive || saved === null) return;
    if (membership.managers.length > 0) saved.managers = membership.managers;
    const { issuerKey = this.#issuerKey } = membership.root ?? {};
    if (issuerKey !== this.#issuerKey) {
      this.#issuerKey = issuerKey;
      this.#agent?.describe();
    }
    const raftId = membership.role === "manager" ? membership.raftId : null;
    if (raftId === saved.raftId) return;
    const previousManager = this.#manager;
    if (previousManager !== null) {
      this.#manager = null;
      this.onManager(null, process);
      await previousManager.manager.stop();
      if (!process.alive) return;
      this.#options.network.leave(previousManager.raftId, true);
    }
    // A Raft ID must never be reused with an empty disk, so store the new ID in the same step as
    // the wipe.
    this.disk.wipe();
    saved.raftId = raftId;
    saved.founding = false;
    if (raftId !== null) await this.#startManager(process);
  }

  #enqueue(process: Process, work: () => Promise<void>): void {
    this.#workQueue = this.#workQueue
      .then(async () => {
        if (process.alive) await work();
      })
      .catch((error: unknown) => {
        const stack = error instanceof Error ? error.stack : undefined;
        this.#options.world.fail(
          `the daemon of ${this.host} failed: ${stack ?? errorMessage(error)}`,
        );
      });
  }
}

/** Returns the ID with which a host joins the cluster. */
export function nodeIdForHost(host: string): string {
  return `node-${host}`;
}

function describeNode(host: string, issuerKey: string): NodeDescription {
  return {
    hostname: host,
    os: "linux",
    architecture: "x86_64",
    resources: { nanoCpus: 4_000_000_000, memoryBytes: 8_000_000_000 },
    genericResources: [],
    engineVersion: "0.1.0",
    engineLabels: {},
    dataPathAddress: host,
    underlayMtu: 1500,
    routes: [],
    certificate: { trustRoot: "", issuerKey, key: host },
    featureLevel: currentLevel,
    userNamespaces: { problem: null, mapsTmpfs: true },
  };
}

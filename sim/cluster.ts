/**
 * A cluster of simulated machines. Setup initializes it and waits until every manager is a voter
 * and every node is ready.
 */
import { rootPem } from "../src/api/testing/fake-state.ts";
import { assert, present } from "../src/lib/assert.ts";
import { createCluster, joinNode } from "../src/manager/control/swarm.ts";
import { tickMs } from "../src/manager/limits.ts";
import {
  defaultAddressPool,
  defaultClusterSpec,
  defaultDataPathPort,
  defaultSubnetSize,
} from "../src/model/defaults.ts";
import { RowChecker } from "./checkers/rows.ts";
import { SafetyChecker } from "./checkers/safety.ts";
import type { FaultMix } from "./fault-mix.ts";
import { Machine, nodeIdForHost } from "./machine.ts";
import type { SimManager } from "./manager-host.ts";
import { SimNetwork } from "./network.ts";
import type { SimRandom } from "./random.ts";
import { World } from "./world.ts";

/** The time limit for initializing and joining the cluster on a fault-free network, in ms. */
const setUpMsMax = 60_000;
const pollIntervalMs = 100;

export class Cluster {
  readonly world: World = new World();
  readonly rows: RowChecker;
  readonly safety: SafetyChecker;
  readonly network: SimNetwork;
  readonly random: SimRandom;
  readonly mix: FaultMix;
  nodeTicks = 0;
  readonly #machines: Machine[] = [];

  constructor(random: SimRandom, mix: FaultMix) {
    this.random = random;
    this.mix = mix;
    this.rows = new RowChecker(this.world);
    this.safety = new SafetyChecker(this.world, this.rows);
    this.network = new SimNetwork(this.world, random.fork("network"), {
      lossPerMille: 0,
      duplicatePerMille: 0,
      delayMsMax: 2,
      encoded: mix.encoded,
    });
    this.network.onSend = (message) => this.safety.sent(message);
    const hosts = [
      ...Array.from({ length: mix.managers }, (_, index) => `192.0.2.${index + 1}`),
      ...Array.from({ length: mix.workers }, (_, index) => `192.0.2.${index + 101}`),
    ];
    for (const host of hosts) this.addMachine(host);
    this.safety.getDisks = () => this.machines;
    this.safety.getStatus = (raftId) =>
      this.managers()
        .find((manager) => manager.raftId === raftId)
        ?.raft.status() ?? null;
    this.safety.memberships = () =>
      this.managers().map((manager) => manager.raft.status().membership);
    this.rows.backends.isConnected = (nodeId) =>
      this.machines.find((machine) => machine.nodeId === nodeId)?.agent?.connected === true;
    this.rows.findRunningHost = (taskId) =>
      this.machines.find((machine) => machine.executor.isRunning(taskId))?.host ?? null;
  }

  get machines(): readonly Machine[] {
    return this.#machines;
  }

  /** Adds a machine that is in no cluster yet. */
  addMachine(host: string): Machine {
    const { random, mix } = this;
    const { backends, stops } = this.rows;
    const find = (other: string) => this.machines.find((machine) => machine.host === other);
    const machine = new Machine({
      world: this.world,
      network: this.network,
      random: random.fork(host),
      safety: this.safety,
      backends,
      isPowered: (other) => find(other)?.powered === true,
      findNodeId: (other) => find(other)?.nodeId ?? nodeIdForHost(other),
      host,
      nodeId: nodeIdForHost(host),
      skewMs: mix.skewMsMax === 0 ? 0 : random.between(-mix.skewMsMax, mix.skewMsMax),
      snapshots: mix.snapshots,
    });
    machine.executor.onStop = (taskId) => {
      if (this.safety.isRetired) return;
      backends.checkStop(taskId);
      stops.checkStop(taskId);
    };
    machine.executor.onPowerOff = (taskIds) => stops.lostPower(taskIds);
    this.#machines.push(machine);
    return machine;
  }

  /** Returns the managers whose process is alive, including paused ones. */
  managers(): readonly SimManager[] {
    return this.machines.flatMap((machine) => machine.manager ?? []);
  }

  /**
   * Returns the current leader, if any. If two managers claim leadership, returns the one with the
   * higher term.
   */
  leader(): SimManager | null {
    const leading = this.managers().filter((manager) => manager.raft.isLeader());
    return leading.sort((a, b) => b.raft.status().term - a.raft.status().term)[0] ?? null;
  }

  getMachine(manager: SimManager): Machine {
    return present(
      this.machines.find((machine) => machine.manager === manager),
      "a manager's machine",
    );
  }

  /** Advances simulated time by `durationMs`. */
  async advance(durationMs: number): Promise<void> {
    this.nodeTicks += (this.managers().length * durationMs) / tickMs;
    await this.world.run(this.world.after(durationMs));
  }

  /** Advances time until `condition` is true. Returns false if that takes longer than `limitMs`. */
  async advanceUntil(condition: () => boolean, limitMs: number): Promise<boolean> {
    const end = this.world.after(limitMs);
    while (!condition()) {
      if (this.world.now() >= end) return false;
      await this.advance(pollIntervalMs);
    }
    return true;
  }

  /** Initializes the cluster on the first machine, then joins the others one at a time. */
  async setUp(): Promise<void> {
    const [first, ...others] = this.machines;
    assert(first !== undefined, "a cluster has a machine");
    const { random } = this;
    const raftId = random.id();
    first.join(raftId, [first.clusterAddress], true);
    const isInitialized = await this.advanceUntil(
      () => first.manager?.raft.isLeader() === true,
      setUpMsMax,
    );
    if (!isInitialized) this.world.fail("the first manager did not become the leader");
    const toMember = (machine: Machine, id: string | null) => ({
      id: machine.nodeId,
      role: id === null ? ("worker" as const) : ("manager" as const),
      availability: "active" as const,
      address: machine.host,
      clusterAddress: machine.clusterAddress,
      raftId: id,
    });
    const group = createCluster(
      {
        id: "sim",
        spec: defaultClusterSpec,
        root: { certificatePem: rootPem, keyPem: "simulated", digest: "x".repeat(50) },
        addressPools: [defaultAddressPool],
        subnetSize: defaultSubnetSize,
        dataPathPort: defaultDataPathPort,
        ingressSubnet: { subnet: "10.0.0.0/24", gateway: "10.0.0.1" },
      },
      toMember(first, raftId),
      random,
    );
    await this.#write(first, group);
    for (const [index, machine] of others.entries()) {
      const id = index + 1 < this.mix.managers ? random.id() : null;
      await this.#write(first, joinNode(toMember(machine, id), 0));
      machine.join(id, [first.clusterAddress], false);
    }
    const isReady = (): boolean => {
      const leader = this.leader();
      if (leader === null) return false;
      const nodes = [...leader.store.view().table("nodes").all()];
      return (
        leader.raft.status().membership.voters.length === this.mix.managers &&
        nodes.length === this.machines.length &&
        nodes.every((node) => node.state === "ready")
      );
    };
    if (!(await this.advanceUntil(isReady, setUpMsMax))) {
      this.world.fail(`the cluster is not ready after ${setUpMsMax} ms on a fault-free network`);
    }
    await this.advance(1);
  }

  async #write(machine: Machine, group: ReturnType<typeof joinNode>): Promise<void> {
    const { manager } = machine;
    assert(manager !== null, "the first machine has a manager");
    let done = false;
    manager.raft.propose([group]).then(
      () => {
        done = true;
      },
      (error: unknown) => this.world.fail(`setting up: ${String(error)}`),
    );
    if (!(await this.advanceUntil(() => done, setUpMsMax)))
      this.world.fail("setting up: the proposal timed out");
  }
}

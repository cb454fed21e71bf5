/** One real manager, with its encrypted Raft log on disk, and scripted agents in the same process. */
import { join } from "node:path";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { controlFeatures } from "../../src/features/control-features.ts";
import { systemClock as clock } from "../../src/io/host/system-clock.ts";
import { systemRandom as random } from "../../src/io/host/system-random.ts";
import { openDataKeyCipher } from "../../src/io/raft-log/data-key-cipher.ts";
import { openRaftLog } from "../../src/io/raft-log/raft-log.ts";
import { MemoryKeyFile } from "../../src/io/testing/memory-key-file.ts";
import { present } from "../../src/lib/assert.ts";
import { silentLog } from "../../src/lib/log.ts";
import { runToCompletion } from "../../src/lib/steps.ts";
import { Timeouts } from "../../src/lib/timeouts.ts";
import { ingressNetwork } from "../../src/manager/common/ingress.ts";
import { commit } from "../../src/manager/control/commit.ts";
import { createNetwork } from "../../src/manager/control/networks.ts";
import { createService } from "../../src/manager/control/services.ts";
import { createCluster, joinNode } from "../../src/manager/control/swarm.ts";
import type { Manager } from "../../src/manager/manager.ts";
import {
  testService,
  testServiceSpec,
  testTask,
  testTaskSpec,
} from "../../src/manager/testing/rows.ts";
import { type OpenedManager, openManager } from "../../src/membership/open-manager.ts";
import { defaultClusterSpec } from "../../src/model/defaults.ts";
import type { Service, ServiceSpec } from "../../src/model/service.ts";
import type { Task } from "../../src/model/task.ts";
import type { ActionGroup, View } from "../../src/store/types.ts";
import { encodeStoreInSteps } from "../../src/wire/codec.ts";
import { buildStatus, ScriptedAgent, traffic } from "./agent.ts";
import { dialFollower, Followers } from "./followers.ts";

const raftId = "manager";
const waitMsMax = 20 * 60_000;
const joinsAtOnce = 8;
const image = `registry.example/empty@sha256:${"0".repeat(64)}`;

export async function until(what: string, isDone: () => boolean): Promise<void> {
  const deadline = performance.now() + waitMsMax;
  while (!isDone()) {
    if (performance.now() > deadline) throw new Error(`timed out waiting for ${what}`);
    await sleep(5);
  }
}

function buildSpec(name: string, replicas: number, hasNetwork: boolean): ServiceSpec {
  const task = testTaskSpec({
    networks: hasNetwork ? [{ target: name, aliases: [] }] : [],
    restart: { condition: "any", delayNs: 0, maxAttempts: null, windowNs: null },
  });
  return testServiceSpec({
    name,
    mode: { kind: "replicated", replicas },
    task: { ...task, container: { ...task.container, image } },
  });
}

export class LargeSwarm {
  readonly agents: ScriptedAgent[] = [];
  /** The numbers of times that a task has reached the running state, and a node the down state. */
  readonly counts = { starts: 0, downs: 0 };
  readonly #directory: string;
  readonly #followers = new Followers();
  readonly #keyFile = new MemoryKeyFile();
  readonly #timeouts = new Timeouts(clock);
  #opened: OpenedManager | null = null;
  #stopWatching = (): void => {};

  constructor(directory: string) {
    this.#directory = directory;
  }

  get manager(): Manager {
    return present(this.#opened, "an open manager").manager;
  }

  get view(): View {
    return this.manager.store.view();
  }

  async init(): Promise<void> {
    await this.open(true);
    const cluster = {
      id: random.id(),
      spec: defaultClusterSpec,
      root: { certificatePem: "", keyPem: "", digest: "0".repeat(64) },
      addressPools: ["10.0.0.0/8"],
      subnetSize: 21,
      dataPathPort: 4789,
      ingressSubnet: { subnet: "10.0.0.0/24", gateway: "10.0.0.1" },
    };
    const node = { ...this.#addAgent(), role: "manager", raftId } as const;
    await this.write(createCluster(cluster, node, random));
    await this.connect(this.agents);
  }

  /** Reads the log and the snapshot, and waits until the manager leads. */
  async open(isNewCluster: boolean): Promise<void> {
    const refuse = (): never => {
      throw new Error("the followers of the benchmark serve only Raft");
    };
    this.#opened = await openManager({
      features: controlFeatures,
      directory: this.#directory,
      keyFile: this.#keyFile,
      raftId,
      isNewCluster,
      hasExistingLog: !isNewCluster,
      dial: dialFollower,
      dialRelay: async () => refuse(),
      routeTo: (address) => address,
      identity: refuse,
      clock,
      random,
      log: silentLog,
      onFatal: (error) => {
        throw error;
      },
      onOutdatedLog: refuse,
      timeouts: this.#timeouts,
    });
    this.#stopWatching = this.#timeouts.watchEventLoop();
    this.manager.start();
    await until("the election", () => this.manager.dispatcher() !== null);
    this.manager.store.watch(({ changes }) => {
      for (const { table, before, after } of changes) {
        if (table === "tasks" && after?.status.state === "running")
          this.counts.starts += Number(before?.status.state !== "running");
        if (table === "nodes" && after?.state === "down")
          this.counts.downs += Number(before?.state !== "down");
      }
    });
  }

  async stop(): Promise<void> {
    for (const agent of this.agents) agent.losePower();
    this.#stopWatching();
    await this.#opened?.stop();
    this.#opened = null;
    await this.#followers.stop();
  }

  /** Adds managers that receive the snapshot, and waits until they vote. */
  async addFollowers(count: number): Promise<void> {
    for (let number = 1; number <= count; number++) {
      const [node, id] = [this.#addAgent(), `${raftId}-${number}`];
      const clusterAddress = await this.#followers.start(
        join(this.#directory, id),
        id,
        raftId,
        node.id,
      );
      const manager = {
        ...node,
        role: "manager",
        availability: "drain",
        raftId: id,
        clusterAddress,
      } as const;
      await this.write(joinNode(manager, this.view.index));
      await this.connect([
        Object.assign(present(this.agents.at(-1), "its agent"), { clusterAddress }),
      ]);
    }
    await until(
      "the followers to vote",
      () => this.manager.raft.status().membership.voters.length > count,
    );
  }

  /** Hands the leadership to a follower, which returns it. All sessions end, and all controllers start again. */
  async leadAgain(): Promise<void> {
    const { raft } = this.manager;
    const { term } = raft.status();
    await until("the leadership", () => {
      // A transfer is given up if the follower is still busy with the snapshot.
      const status = raft.status();
      if (status.term === term && status.transferee === null)
        raft.transferLeadership(`${raftId}-1`);
      return raft.isLeader() && status.term > term;
    });
  }

  async write(group: ActionGroup): Promise<void> {
    await commit(this.manager.raft, group, "benchmark");
  }

  async join(count: number): Promise<void> {
    for (let joined = 0; joined < count; joined += joinsAtOnce) {
      const batch = Math.min(joinsAtOnce, count - joined);
      const nodes = Array.from({ length: batch }, () => this.#addAgent());
      await Promise.all(nodes.map((node) => this.write(joinNode(node, this.view.index))));
      await this.connect(this.agents.slice(-batch));
    }
  }

  async connect(agents: readonly ScriptedAgent[]): Promise<void> {
    const goal = traffic.registrations + agents.length;
    for (const agent of agents) {
      agent.connect(this.manager);
      await setImmediate();
    }
    await until("the nodes to register", () => traffic.registrations >= goal);
  }

  async createService(name: string, replicas: number, hasNetwork: boolean): Promise<void> {
    if (hasNetwork) {
      const { spec } = present(ingressNetwork(this.view), "the ingress network");
      await this.write(createNetwork(this.view, { ...spec, name, ingress: false }, random).group);
    }
    const spec = buildSpec(name, replicas, hasNetwork);
    await this.write(createService(this.view, spec, random, clock.now()).group);
  }

  /** Stops the manager, and gives it a snapshot in which services with these replica counts run. */
  async preload(replicaCounts: readonly number[]): Promise<void> {
    const { store, raft } = this.manager;
    await this.stop();
    const { index, tables } = store.save();
    const { term, membership } = raft.status();
    const meta = { version: index, createdAt: clock.now(), updatedAt: clock.now() };
    const services: Service[] = [];
    const tasks: Task[] = [];
    for (const [number, replicas] of replicaCounts.entries()) {
      const spec = buildSpec(`service-${number}`, replicas, false);
      const service = { ...testService(random.id(), spec), specVersion: index, meta };
      services.push(service);
      for (let slot = 1; slot <= replicas; slot++) {
        const id = random.id();
        const { nodeId } = present(this.agents[tasks.length % this.agents.length], "an agent");
        const status = { ...buildStatus(id, "running"), appliedAt: meta.createdAt };
        const fields = { slot, nodeId, status, runningAt: meta.createdAt };
        tasks.push(Object.assign(testTask(id, service, fields), { meta }));
      }
    }
    tasks.sort((a, b) => (a.id < b.id ? -1 : 1));
    const snapshot = { index, tables: { ...tables, services, tasks } };
    const data = runToCompletion(encodeStoreInSteps(snapshot, { canPack: true }));
    const cipher = await openDataKeyCipher(this.#keyFile);
    const log = await openRaftLog({ directory: this.#directory, log: silentLog, cipher });
    await log.compact({ index, term, membership, data }, index + 1);
    await log.close();
  }

  /** Runs `work` and waits until `count` more tasks have started. */
  async startTasks(count: number, work: () => unknown): Promise<void> {
    const goal = this.counts.starts + count;
    await work();
    await until(`${count} tasks to start`, () => this.counts.starts >= goal);
  }

  #addAgent(): Parameters<typeof joinNode>[0] {
    const agent = new ScriptedAgent(random.id(), this.agents.length + 1);
    this.agents.push(agent);
    const { nodeId: id, address } = agent;
    const clusterAddress = `${address}:2377`;
    return { id, role: "worker", availability: "active", address, clusterAddress, raftId: null };
  }
}

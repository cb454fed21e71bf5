/**
 * Simulated clients that create, update and remove swarm objects through random managers. They
 * retry as the daemon's backend does, and record acknowledged writes.
 */

import { nsPerMs } from "../src/lib/clock.ts";
import { errorMessage, ShoalError } from "../src/lib/errors.ts";
import { attachContainer, detachContainers } from "../src/manager/control/attachments.ts";
import { commit } from "../src/manager/control/commit.ts";
import { createNetwork, removeNetwork } from "../src/manager/control/networks.ts";
import { updateNode } from "../src/manager/control/nodes.ts";
import {
  createService,
  removeService,
  rollBackService,
  updateService,
} from "../src/manager/control/services.ts";
import { testServiceSpec, testTaskSpec } from "../src/manager/testing/rows.ts";
import { defaultUpdate } from "../src/model/defaults.ts";
import type { NetworkSpec } from "../src/model/network.ts";
import type { NodeSpec } from "../src/model/node.ts";
import {
  isJob,
  type Service,
  type ServiceMode,
  type ServiceSpec,
  type UpdateConfig,
} from "../src/model/service.ts";
import type { Labels } from "../src/model/stored.ts";
import { aMount } from "../src/model/testing/rows.ts";
import { updateRow } from "../src/store/actions.ts";
import type { ActionGroup, Tables, View } from "../src/store/types.ts";
import type { Cluster } from "./cluster.ts";
import type { SimManager } from "./manager-host.ts";
import type { SimRandom } from "./random.ts";

/** The time after which a client abandons a request and treats its outcome as unknown, in ms. */
const requestTimeoutMs = 20_000;
/**
 * The number of attempts before a client gives up on a request that conflicts with other writes.
 */
const attemptsMax = 8;
const servicesMax = 6;
const networksMax = 3;
/** The maximum number of standalone containers on each machine. */
const containersMax = 3;
const replicasMax = 6;
/**
 * The maximum number of CPUs that a task reserves when services have priorities. A machine has
 * four.
 */
const cpusMax = 3;
/** Explicitly published ports start after this number. */
const firstPort = 1_000;

type BuildActions = (view: View, manager: SimManager) => ActionGroup | null;
interface Request {
  readonly name: string;
  readonly decide: BuildActions;
}

export class Workload {
  readonly #cluster: Cluster;
  readonly #random: SimRandom;
  #active = false;
  #nameCounter = 0;
  requests = 0;
  rejectedRequests = 0;
  timedOutRequests = 0;
  reads = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#random = cluster.random.fork("workload");
  }

  start(): void {
    this.#active = true;
    for (let client = 0; client < this.#cluster.mix.clients; client += 1)
      this.#scheduleRequest(client);
  }

  /** Stops sending new requests. */
  stop(): void {
    this.#active = false;
  }

  /**
   * Stops the workload and sets every node to active, so that the cluster can converge. In some
   * runs, one node is drained instead.
   */
  async settle(): Promise<void> {
    this.stop();
    const { machines } = this.#cluster;
    const keepDrained = this.#random.chance(300) && machines.length > 1 ? machines.at(-1) : null;
    for (const machine of machines) {
      const availability = machine === keepDrained ? "drain" : "active";
      let done = false;
      for (let tries = 0; !done && tries < attemptsMax; tries += 1) {
        let answered = false;
        const request = {
          name: "settle",
          decide: this.#nodeChange(machine.nodeId, (spec) =>
            spec.availability === availability ? null : { ...spec, availability },
          ),
        };
        this.#send(request).then((ok) => {
          done = ok;
          answered = true;
        }, this.#reportUnexpectedError);
        await this.#cluster.advanceUntil(() => answered, requestTimeoutMs);
      }
    }
  }

  readonly #reportUnexpectedError = (error: unknown): void => {
    const stack = error instanceof Error ? error.stack : undefined;
    this.#cluster.world.fail(`unexpected error in a request: ${stack ?? errorMessage(error)}`);
  };

  #scheduleRequest(client: number): void {
    const { world, mix } = this.#cluster;
    const at = world.after(this.#random.between(1, 2 * mix.thinkMs));
    world.schedule(at, `client ${client}`, () => {
      if (!this.#active) return;
      let next = (): void => {
        next = () => {};
        this.#scheduleRequest(client);
      };
      const cancelTimeout = world.schedule(
        world.after(requestTimeoutMs),
        `client ${client} gives up`,
        () => {
          this.timedOutRequests += 1;
          next();
        },
      );
      const answered = (): void => {
        cancelTimeout();
        next();
      };
      this.#send(this.#generateRequest()).then(answered, (error: unknown) => {
        this.#reportUnexpectedError(error);
        answered();
      });
    });
  }

  /**
   * Sends a request to a random manager, and retries if another write came first. Returns false if
   * the request fails.
   */
  async #send(request: Request): Promise<boolean> {
    this.requests += 1;
    const managers = this.#cluster.managers();
    if (managers.length === 0) return false;
    const manager = this.#random.pick(managers);
    try {
      for (let tries = 1; ; tries += 1) {
        try {
          await this.#read(manager);
          const group = request.decide(manager.store.view(), manager);
          if (group === null) return true;
          const committed = await commit(manager.raft, group, request.name);
          this.#cluster.safety.acknowledge(committed.proposalId, committed.index);
          return true;
        } catch (error) {
          const stale = error instanceof ShoalError && error.code === "out-of-sequence";
          if (!stale || tries >= attemptsMax) throw error;
        }
      }
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      this.rejectedRequests += 1;
      return false;
    }
  }

  /** Performs a linearizable read, and checks that it sees every previously acknowledged write. */
  async #read(manager: SimManager): Promise<void> {
    const { safety, world } = this.#cluster;
    const acknowledgedIndex = safety.acknowledgedIndex;
    await manager.raft.linearize();
    this.reads += 1;
    const readIndex = manager.store.view().index;
    if (readIndex < acknowledgedIndex) {
      world.fail(
        `a read saw index ${readIndex}, but ${acknowledgedIndex} was acknowledged before the read started`,
      );
    }
  }

  #generateRequest(): Request {
    const changesRoles = this.#cluster.mix.faults.includes("promote-demote");
    const kinds = [
      ...["create", "create", "create", "scale", "scale", "update", "update", "rollback"],
      ...["remove", "network", "remove-network", "availability", "read"],
      ...["attach", "attach", "detach", "rebalance", "rotate"],
      ...(changesRoles ? ["role", "role", "role"] : []),
    ];
    const kind = this.#random.pick(kinds);
    this.#nameCounter += 1;
    const name = `${kind}${this.#nameCounter}`;
    return { name, decide: this.#createActionBuilder(kind, name) };
  }

  #createActionBuilder(kind: string, name: string): BuildActions {
    const random = this.#random;
    switch (kind) {
      case "create":
        return (view) => {
          if (view.table("services").size >= servicesMax) return null;
          return createService(
            view,
            this.#serviceSpec(view, name),
            random,
            this.#cluster.world.now(),
          ).group;
        };
      case "rotate":
        return (view) =>
          [...view.table("clusters").all()].map((row) => {
            const { certificatePem, keyPem, digest } = row.rootCa;
            const nextRoot = { certificatePem, keyPem, digest, keyDigest: name, bridgePem: "" };
            return updateRow("clusters", row, { nextRoot });
          });
      case "scale":
        return this.#serviceChange((service) => {
          const { kind } = service.spec.mode;
          if (kind === "global" || kind === "global-job") return null;
          const mode = kind === "replicated" ? this.#replicated() : this.#replicatedJob();
          return { ...service.spec, mode };
        });
      case "update":
        return this.#serviceChange(({ spec }) => ({
          ...spec,
          labels:
            this.#cluster.mix.priorities && !isJob(spec)
              ? { ...spec.labels, ...this.#priority() }
              : spec.labels,
          ports: spec.endpointMode === "dnsrr" || random.chance(700) ? spec.ports : this.#ports(),
          update: isJob(spec) ? null : this.#updateConfig(),
          task: {
            ...spec.task,
            container: { ...spec.task.container, env: [`VERSION=${name}`] },
          },
        }));
      case "rollback":
        return (view) => {
          const service = this.#pickRow(view, "services");
          if (service === null || service.previousSpec === null) return null;
          const at = this.#cluster.world.now();
          return rollBackService(view, service.id, service.meta.version, at).group;
        };
      case "rebalance":
        return (view) => {
          const service = this.#pickRow(view, "services");
          return service === null
            ? null
            : [updateRow("services", service, { isRebalancing: true })];
        };
      case "remove":
        return (view) => {
          const service = this.#pickRow(view, "services");
          return service === null ? null : removeService(view, service.id).group;
        };
      case "network":
        return (view) =>
          view.table("networks").size > networksMax
            ? null
            : createNetwork(view, networkSpec(name), random).group;
      case "remove-network":
        return (view) => {
          const network = this.#pickRow(view, "networks");
          return network === null || network.spec.ingress
            ? null
            : removeNetwork(view, network.id).group;
        };
      case "attach":
        return (view) => this.#attach(view);
      case "detach":
        return (view) => {
          const attachments = [...view.table("tasks").all()].filter(({ attached }) => attached);
          if (attachments.length === 0) return null;
          const { id, nodeId } = random.pick(attachments);
          return detachContainers(view, nodeId ?? "", [id]).group;
        };
      case "availability": {
        const machine = random.pick(this.#cluster.machines);
        const availability = random.pick(["active", "active", "pause", "drain"] as const);
        return this.#nodeChange(machine.nodeId, (spec) => ({ ...spec, availability }));
      }
      case "role": {
        const machine = random.pick(this.#cluster.machines);
        return this.#nodeChange(machine.nodeId, (spec) => ({
          ...spec,
          role: spec.role === "manager" ? "worker" : "manager",
        }));
      }
      default:
        return () => null;
    }
  }

  /**
   * Requests a network attachment for a standalone container, which may already be attached to that
   * network.
   */
  #attach(view: View): ActionGroup | null {
    const random = this.#random;
    const network = this.#pickRow(view, "networks");
    if (network === null || network.spec.ingress || network.removed) return null;
    const { nodeId } = random.pick(this.#cluster.machines);
    const name = `${nodeId}-${random.between(1, containersMax)}`;
    const request = {
      network: network.id,
      aliases: [],
      address: null,
      mac: null,
      container: { id: name, name, hostname: name },
    };
    return attachContainer(view, nodeId, request, random, this.#cluster.world.now()).group;
  }

  #serviceChange(change: (service: Service) => ServiceSpec | null): BuildActions {
    return (view) => {
      const service = this.#pickRow(view, "services");
      const spec = service === null ? null : change(service);
      if (service === null || spec === null) return null;
      return updateService(view, service.id, service.meta.version, spec, this.#cluster.world.now())
        .group;
    };
  }

  #nodeChange(nodeId: string, change: (spec: NodeSpec) => NodeSpec | null): BuildActions {
    return (view, manager) => {
      const node = view.table("nodes").get(nodeId);
      const spec = node === undefined ? null : change(node.spec);
      if (node === undefined || spec === null) return null;
      return updateNode(view, nodeId, node.meta.version, spec, manager.raft.status()).group;
    };
  }

  #pickRow<T extends "services" | "networks">(view: View, table: T): Tables[T] | null {
    const rows = [...view.table(table).all()];
    return rows.length === 0 ? null : this.#random.pick(rows);
  }

  #serviceSpec(view: View, name: string): ServiceSpec {
    const random = this.#random;
    const networks = [...view.table("networks").all()].filter(
      (network) => !network.spec.ingress && random.chance(400),
    );
    const task = testTaskSpec({
      networks: networks.map(({ id }) => ({ target: id, aliases: [] })),
      restart: {
        condition: random.pick(["any", "any", "any", "on-failure", "none"] as const),
        delayNs: random.pick([0, 100, 1_000, 5_000]) * nsPerMs,
        maxAttempts: 0,
        windowNs: 0,
      },
    });
    const endpointMode = random.chance(200) ? "dnsrr" : null;
    const mode = random.chance(250) ? this.#jobMode() : this.#serviceMode();
    const spec = testServiceSpec({
      name,
      labels: this.#labels(mode),
      endpointMode,
      ports: endpointMode === null ? this.#ports() : [],
      mode,
      task,
      update: isJob({ mode }) ? null : this.#updateConfig(),
      rollback: isJob({ mode }) ? null : this.#updateConfig(),
    });
    const { volumes, priorities, releaseSteps } = this.#cluster.mix;
    if (volumes === true) return this.#withVolume(spec);
    if (isJob(spec)) return spec;
    const released = releaseSteps === true && random.chance(800) ? this.#withSteps(spec) : spec;
    return priorities ? this.#withPriority(released) : released;
  }

  #withSteps(spec: ServiceSpec): ServiceSpec {
    const steps = Array.from({ length: this.#random.between(1, 3) }, () => ({ command: ["step"] }));
    const container = { ...spec.task.container, env: [`VERSION=${spec.name}`] };
    return {
      ...spec,
      labels: { ...spec.labels, "shoal.pre_start": JSON.stringify(steps) },
      task: { ...spec.task, container },
    };
  }

  /**
   * Adds a volume to some services, and sets waits that are short enough for some node outages to
   * exceed them.
   */
  #withVolume(spec: ServiceSpec): ServiceSpec {
    const random = this.#random;
    const source = random.pick([null, "data", "data-{{.Task.Slot}}"]);
    const mounts = source === null ? [] : [aMount({ kind: "volume", source })];
    return {
      ...spec,
      labels: {
        ...spec.labels,
        "shoal.node-grace": random.pick(["5s", "20s", "1m"]),
        "shoal.data-wait": random.pick(["8s", "20s", "40s"]),
      },
      task: { ...spec.task, container: { ...spec.task.container, mounts } },
    };
  }

  #withPriority(spec: ServiceSpec): ServiceSpec {
    const nanoCpus = this.#random.between(0, cpusMax) * 1_000_000_000;
    return {
      ...spec,
      labels: { ...spec.labels, ...this.#priority() },
      task: { ...spec.task, reservations: { nanoCpus, memoryBytes: 0 } },
    };
  }

  #labels(mode: ServiceMode): Labels {
    const random = this.#random;
    if (!isJob({ mode })) {
      return {
        "shoal.rebalance": random.pick(["auto", "off"]),
        "shoal.drain": random.pick(["start-first", "stop-first"]),
      };
    }
    if (random.chance(600)) return {};
    return {
      "shoal.schedule": "* * * * *",
      "shoal.schedule.overlap": random.pick(["skip", "replace"]),
      "shoal.schedule.missed": random.pick(["run", "skip"]),
    };
  }

  #priority(): Labels {
    return { "shoal.priority": String(this.#random.pick([-5, 0, 0, 5, 10])) };
  }

  #serviceMode(): ServiceMode {
    return this.#random.chance(250) ? { kind: "global" } : this.#replicated();
  }

  #jobMode(): ServiceMode {
    return this.#random.chance(300) ? { kind: "global-job" } : this.#replicatedJob();
  }

  #replicated(): ServiceMode {
    return { kind: "replicated", replicas: this.#random.between(0, replicasMax) };
  }

  #replicatedJob(): ServiceMode {
    return {
      kind: "replicated-job",
      maxConcurrent: this.#random.between(1, 3),
      totalCompletions: this.#random.between(0, replicasMax),
    };
  }

  /**
   * Returns either no ports, or ingress ports with an explicit or automatically assigned number.
   */
  #ports(): ServiceSpec["ports"] {
    const random = this.#random;
    const published = random.pick([0, firstPort + this.#nameCounter]);
    const port = { name: "", protocol: "tcp", target: 80, published, mode: "ingress" } as const;
    return random.chance(500) ? [] : [port, { ...port, target: 81, published: 0 }];
  }

  #updateConfig(): UpdateConfig | null {
    const random = this.#random;
    if (random.chance(300)) return null;
    return {
      ...defaultUpdate,
      parallelism: random.between(0, 2),
      delayNs: random.pick([0, 0, 100, 1_000]) * nsPerMs,
      monitorNs: random.pick([100, 1_000, 5_000]) * nsPerMs,
      failureAction: random.pick(["pause", "continue", "rollback"] as const),
      order: random.pick(["stop-first", "start-first"] as const),
    };
  }
}

function networkSpec(name: string): NetworkSpec {
  return {
    name,
    labels: {},
    driver: "overlay",
    driverOptions: {},
    internal: false,
    attachable: true,
    ingress: false,
    subnet: null,
    gateway: null,
    addressRange: null,
    reservedAddresses: {},
  };
}

/** Networks of a node's tasks: the attachments that the managers gave, and those that the node adds. */

import { taskContainerId } from "../../engine/containers/task-container-id.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { planInterfaces } from "../../model/endpoint-options.ts";
import { taskName } from "../../model/task.ts";
import type { AssignedTask } from "../../wire/session.ts";
import { gatewayAttachment, gatewayNeedOf } from "../plan/gateway-network.ts";
import { ipv6On } from "../plan/ipv6.ts";
import { defaultBridgeOf, type LocalNetwork, localAttachment } from "../plan/local-network.ts";
import { gatewaysOf, type UserAttachment, wayOut, withInterface } from "../plan/network-user.ts";
import { generatedMac } from "./generated-mac.ts";
import { type NetworkFailures, noFailures } from "./network-failures.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";
import type { NetworkUsers } from "./network-users.ts";
import type { NetworkAssignment, Networking, Networks } from "./networks.ts";

export class TaskNetworks implements Networks {
  readonly #reconciler: NetworkReconciler;
  readonly #users: NetworkUsers;
  /** The network of tasks that have no other way out. */
  readonly #bridge: LocalNetwork;
  readonly #locals: () => readonly LocalNetwork[];
  /** The tasks whose interfaces are final. */
  readonly #connected = new Set<string>();
  readonly #taskIds = new Set<string>();
  /** Null before the first one. */
  #assignment: NetworkAssignment | null = null;
  #listeners: ((revision: number) => void)[] = [];
  #started = false;

  constructor(
    reconciler: NetworkReconciler,
    users: NetworkUsers,
    locals: () => readonly LocalNetwork[],
  ) {
    this.#reconciler = reconciler;
    this.#users = users;
    this.#locals = locals;
    this.#bridge = defaultBridgeOf(locals());
  }

  adopt(task: AssignedTask, container: Networking & { readonly running: boolean }): void {
    const local = container.networks.flatMap(({ address, ipv6, isGateway, mac, networkId }) => {
      const network = this.#locals().find(({ id }) => id === networkId);
      if (network === undefined) return [];
      this.#users.addressesOf(network).hold(task.id, address);
      return isGateway
        ? gatewayAttachment({ network, hasIpv6: ipv6 !== undefined }, address, mac)
        : localAttachment(network, address, mac);
    });
    this.#put(task, [...(container.host ? [] : task.attachments), ...local]);
    this.#connected.add(task.id);
    this.#users.change(task.id, {
      containerId: container.running ? taskContainerId(task.id) : null,
      hostPorts: container.ports,
    });
  }

  start(): void {
    this.#started = true;
    if (this.#assignment !== null) this.assign(this.#assignment);
  }

  /** The kernel stays as it is: its containers go on, or the node has left and was assigned nothing. */
  stop(): void {
    this.#started = false;
    this.#listeners = [];
  }

  assign(assignment: NetworkAssignment): void {
    this.#assignment = assignment;
    if (!this.#started) return;
    this.#reconciler.assign(assignment, (revision) => {
      for (const listener of this.#listeners) listener(revision);
    });
  }

  async prepare(task: AssignedTask): Promise<void> {
    this.#use(task);
    await this.#applyFor(task);
  }

  async connect(task: AssignedTask): Promise<Networking> {
    await this.#reconciler.ensureGateway();
    this.#use(task);
    if (!this.#connected.has(task.id)) this.#put(task, this.#withEgress(task));
    this.#connected.add(task.id);
    const asked = usesHost(task) ? [] : this.#hostPortsOf(task);
    for (;;) {
      this.#users.takePorts(task.id, asked);
      const failures = asked.length > 0 ? await this.#applyFor(task) : noFailures;
      const problem = this.#users.portProblem(task.id, asked, failures);
      if (problem === "again") continue;
      if (problem === null) return this.#networkingOf(task);
      if (!problem.isFinal) throw failure("unavailable", `waiting for ${problem.why}`);
      throw failure(
        "conflict",
        `starting container failed: driver failed programming external connectivity on endpoint ${taskName(task)} (${taskContainerId(task.id)}): ${problem.why}`,
      );
    }
  }

  async attach(task: AssignedTask, containerId: string): Promise<void> {
    this.#use(task);
    this.#users.change(task.id, { containerId });
    await this.#applyFor(task);
  }

  release(taskId: string): void {
    this.#taskIds.delete(taskId);
    this.#connected.delete(taskId);
    if (this.#users.remove(taskId)) this.#reconciler.kick();
  }

  /** The tasks of an agent that is no more. */
  releaseAll(): void {
    for (const taskId of [...this.#taskIds]) this.release(taskId);
  }

  onApplied(listener: (revision: number) => void): void {
    this.#listeners.push(listener);
  }

  /** Ports that are published through the default bridge network are bound to its configured host address. */
  #hostPortsOf(task: AssignedTask): AssignedTask["hostPorts"] {
    const { id, portAddress } = this.#bridge;
    if (portAddress === null) return task.hostPorts;
    const attachments = this.#users.get(task.id)?.attachments ?? [];
    const gateways = gatewaysOf(this.#reconciler.assignment.networks, this.#locals());
    if (wayOut({ attachments }, gateways)?.attachment.networkId !== id) return task.hostPorts;
    return task.hostPorts.map((port) => ({ hostAddress: portAddress, ...port }));
  }

  async #applyFor(task: AssignedTask): Promise<NetworkFailures> {
    if (this.#users.get(task.id)?.attachments.length === 0) return noFailures;
    try {
      return await this.#reconciler.applyFor(task.id);
    } catch (error) {
      if (error instanceof ShoalError && error.code !== "unavailable") throw error;
      throw failure(
        "unavailable",
        `waiting for the task's networks: ${errorMessage(error)}`,
        error,
      );
    }
  }

  /** From now on the task's networks are needed. */
  #use(task: AssignedTask): void {
    if (this.#users.get(task.id) === null) this.#put(task, this.#attachments(task));
  }

  #put(task: AssignedTask, given: readonly UserAttachment[]): void {
    const { dns, sysctls } = task.spec.container;
    const options = given.map(({ networkId }) => {
      const name = networkId === this.#bridge.id ? this.#bridge.name : networkId;
      return task.spec.networks.find(({ target }) => target === name)?.driverOptions ?? {};
    });
    const interfaces = planInterfaces(options, sysctls);
    const attachments = given.map((attachment, at) => withInterface(attachment, interfaces[at]));
    this.#taskIds.add(task.id);
    this.#users.put({ id: task.id, containerId: null, attachments, hostPorts: [], dns, names: [] });
  }

  /** Returns the task's overlay networks, and `bridge` if it asks for that or has no other network. */
  #attachments(task: AssignedTask): readonly UserAttachment[] {
    if (usesHost(task)) return [];
    const asksForLocal = task.spec.networks.some(({ target }) => target === this.#bridge.name);
    const hasNone = task.attachments.length === 0 && task.spec.networks.length === 0;
    return asksForLocal || hasNone ? [...task.attachments, this.#onBridge(task)] : task.attachments;
  }

  /** Adds the interface for the default route, which depends on networks that are known only after `prepare`. */
  #withEgress(task: AssignedTask): readonly UserAttachment[] {
    const given = this.#attachments(task);
    const current = this.#users.get(task.id)?.attachments ?? given;
    const need = gatewayNeedOf(current, this.#reconciler.assignment.networks, this.#locals());
    if (need !== null) {
      const address = this.#users.addressesOf(need.network).take(task.id);
      return [...given, gatewayAttachment(need, address, generatedMac(task.id, need.network.id))];
    }
    const hasOnlyIngress = task.spec.networks.length === 0 && task.attachments.length > 0;
    return hasOnlyIngress ? [...given, this.#onBridge(task)] : given;
  }

  #onBridge({ id }: AssignedTask): UserAttachment {
    const address = this.#users.addressesOf(this.#bridge).take(id);
    return localAttachment(this.#bridge, address, generatedMac(id, this.#bridge.id));
  }

  /** Throws when ports are published that nobody could reach. */
  #networkingOf(task: AssignedTask): Networking {
    const { networks } = this.#reconciler.assignment;
    const { attachments = [], hostPorts: ports = [] } = this.#users.get(task.id) ?? {};
    if (
      ports.length > 0 &&
      wayOut({ attachments }, gatewaysOf(networks, this.#locals())) === null
    ) {
      throw failure(
        "invalid",
        `port ${ports[0]?.target} cannot be published in mode host: every network of the task is internal; add one that is not`,
      );
    }
    const rows = new Map(networks.map((network) => [network.id, network]));
    return {
      host: usesHost(task),
      ports,
      networks: attachments.map(({ networkId, ...attachment }) => {
        const local = this.#locals().find(({ id }) => id === networkId);
        const row = rows.get(networkId);
        const network = local ?? row;
        const { interfaceName, ipv6Disabled } = attachment;
        const ipv6 = ipv6Disabled ? undefined : network && ipv6On(network, attachment.address);
        return {
          networkId,
          networkName: local?.name ?? row?.spec.name ?? networkId,
          address: attachment.address,
          prefixLength: attachment.prefixLength,
          gateway: network?.gateway ?? "",
          mac: attachment.mac,
          aliases: attachment.aliases,
          ...(interfaceName !== undefined && { interfaceName }),
          ...(ipv6 && { ipv6: { ...ipv6, gateway: network?.ipv6?.gateway ?? "" } }),
          ...(row?.spec.ingress && { ingress: true }),
          ...(attachment.isGateway && { isGateway: true as const }),
        };
      }),
    };
  }
}

/** True for a task that runs in its node's own network namespace. */
function usesHost(task: Pick<AssignedTask, "spec">): boolean {
  return task.spec.networks.some(({ target }) => target === "host");
}

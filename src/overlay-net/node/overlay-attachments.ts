/** Places of users' containers on networks of the cluster: asked of a manager before a container starts, given back after its end, and compared with what managers hold each time they say that. */
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container } from "../../model/container.ts";
import { type InterfaceSettings, planInterfaces } from "../../model/endpoint-options.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import type { Attachment } from "../../model/task.ts";
import type { AttachableNetwork, AttachReply, AttachRequest } from "../../wire/session.ts";
import {
  attachmentAssignedTimeoutMs,
  attachmentReleaseTimeoutMs,
  attachmentRetryMs,
} from "./limits.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";
import type { HeldPlace } from "./networks.ts";

/** The managers as containers' places need them. Rejects in docker's words; "unavailable": none can be asked now. */
export interface PlaceManagers {
  /** The network of the cluster that `reference` names, if users' containers may join it. */
  find(reference: string): Promise<AttachableNetwork>;
  /** `name` of the network is for messages. */
  attach(request: AttachRequest, name: string): Promise<AttachReply>;
  detach(taskIds: readonly string[]): Promise<void>;
}
export interface ContainerPlacesOptions {
  readonly managers: PlaceManagers;
  readonly reconciler: NetworkReconciler;
  readonly clock: Clock;
  readonly log: Log;
  /** The container runs on, but another one has its address by now. */
  readonly onLost: (containerId: string, networkId: string) => void;
}

interface Place {
  /** As it was asked for; the address is the one that was given. */
  readonly request: AttachRequest;
  readonly networkName: string;
  /** A manager is asked for it. */
  readonly isAsked: boolean;
}

export class ContainerPlaces {
  readonly #options: ContainerPlacesOptions;
  /** By container and network. */
  readonly #places = new Map<string, Place>();
  /** Tasks whose places a manager is asked to free, or has freed. */
  readonly #freed = new Set<string>();
  #cancelRetry: () => void = () => {};

  constructor(options: ContainerPlacesOptions) {
    this.#options = options;
    options.reconciler.onAssigned(() => void this.#compare());
  }

  /** The container has run with this place since before this process did. */
  adopt(container: Container, { networkName, ...attachment }: Container["networks"][number]): void {
    const { address, aliases, mac, networkId } = attachment;
    const request = requestOf(container, { address, aliases, mac, networkId }, attachment);
    this.#places.set(keyOf(container.id, networkId), { request, networkName, isAsked: false });
  }

  /** True when managers know the container's place on this network under the names that it has now. */
  isCurrent({ id, name }: Container, networkId: string): boolean {
    return this.#places.get(keyOf(id, networkId))?.request.container.name === name;
  }

  /** Resolves when the container has a place on the network, and this node knows who else is there. */
  async join(container: Container, endpoint: EndpointConfig): Promise<Attachment> {
    const { managers } = this.#options;
    const { networkId, networkName } = endpoint;
    const key = keyOf(container.id, networkId);
    const before = this.#places.get(key);
    const [settings = {}] = planInterfaces([endpoint.driverOptions], container.spec.sysctls);
    const request = requestOf(container, endpoint, settings);
    // Known before a manager says that it holds the place: what nobody here wants is given back.
    this.#places.set(key, { request, networkName, isAsked: true });
    try {
      const { attachment, taskId } = await managers.attach(request, networkName);
      await this.#untilTold(taskId, networkName);
      const { address } = attachment;
      this.#places.set(key, { request: { ...request, address }, networkName, isAsked: false });
      return attachment;
    } catch (error) {
      if (before === undefined) this.#places.delete(key);
      else this.#places.set(key, before);
      void this.#compare();
      throw error;
    }
  }

  /** Gives back the container's places but those on `kept` networks. Resolves when they are free, or after a bounded wait. */
  async leave(containerId: string, kept: readonly string[] = []): Promise<void> {
    const left = [...this.#places].filter(
      ([key, { request }]) =>
        request.container.id === containerId && !kept.some((id) => key === keyOf(containerId, id)),
    );
    if (left.length === 0) return;
    for (const [key] of left) this.#places.delete(key);
    const { clock } = this.#options;
    await new Promise<void>((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), attachmentReleaseTimeoutMs), resolve);
      void this.#compare().finally(() => {
        cancel();
        resolve();
      });
    });
  }

  /** This node leaves the swarm: its containers run on without these networks. */
  async leaveAll(): Promise<void> {
    const containers = new Set(
      [...this.#places.values()].map(({ request }) => request.container.id),
    );
    for (const { request } of this.#places.values()) {
      this.#options.onLost(request.container.id, request.network);
    }
    await Promise.all([...containers].map((id) => this.leave(id)));
  }

  /** Makes what managers hold and what containers here need the same. */
  async #compare(): Promise<void> {
    const { places: held } = this.#options.reconciler.assignment;
    if (held === undefined) return;
    const taskIds = new Set(held.map(({ taskId }) => taskId));
    for (const id of this.#freed) if (!taskIds.has(id)) this.#freed.delete(id);
    const unwanted = held.filter(
      (place) => !this.#places.has(keyOfHeld(place)) && !this.#freed.has(place.taskId),
    );
    const known = new Set(held.map(keyOfHeld));
    const lost = [...this.#places].filter(([key, { isAsked }]) => !isAsked && !known.has(key));
    await Promise.all([
      unwanted.length > 0 && this.#free(unwanted.map(({ taskId }) => taskId)),
      ...lost.map(([key, place]) => this.#rejoin(key, place)),
    ]);
  }

  async #free(taskIds: readonly string[]): Promise<void> {
    const { log, managers } = this.#options;
    for (const id of taskIds) this.#freed.add(id);
    try {
      await managers.detach(taskIds);
    } catch (error) {
      log.warn({ error: errorMessage(error) }, "giving back containers' addresses is tried again");
      for (const id of taskIds) this.#freed.delete(id);
      this.#compareLater();
    }
  }

  /** Managers took the place away while they could not reach this node, whose container ran on. */
  async #rejoin(key: string, place: Place): Promise<void> {
    const { log, managers, onLost } = this.#options;
    const { container, network } = place.request;
    this.#places.set(key, { ...place, isAsked: true });
    const isWanted = () => this.#places.get(key)?.request === place.request;
    try {
      const { taskId } = await managers.attach(place.request, place.networkName);
      await this.#untilTold(taskId, place.networkName);
      if (isWanted()) this.#places.set(key, place);
    } catch (error) {
      if (!isWanted()) return;
      if (error instanceof ShoalError && error.code === "unavailable") {
        this.#places.set(key, place);
        return this.#compareLater();
      }
      this.#places.delete(key);
      const why = `container ${container.name} has lost its place on network ${place.networkName}; restart it`;
      log.warn({ id: container.id, error: errorMessage(error) }, why);
      onLost(container.id, network);
    }
  }

  #compareLater(): void {
    const { clock } = this.#options;
    this.#cancelRetry();
    this.#cancelRetry = clock.wakeAt(
      after(clock.now(), attachmentRetryMs),
      () => void this.#compare(),
    );
  }

  /** Resolves when the node was told that the place is there, and with it the network and all who are on it. */
  async #untilTold(taskId: string, networkName: string): Promise<void> {
    const { clock, reconciler } = this.#options;
    const isTold = () =>
      reconciler.assignment.places?.some((place) => place.taskId === taskId) === true;
    if (isTold()) return;
    await new Promise<void>((resolve, reject) => {
      const end = () => {
        cancel();
        forget();
      };
      const cancel = clock.wakeAt(after(clock.now(), attachmentAssignedTimeoutMs), () => {
        end();
        const why = `no manager has told this node of its address in ${attachmentAssignedTimeoutMs} ms`;
        reject(failure("unavailable", `Could not attach to network ${networkName}: ${why}`));
      });
      const forget = reconciler.onAssigned(() => {
        if (!isTold()) return;
        end();
        resolve();
      });
    });
  }
}

function requestOf(
  { hostname, id, name }: Container,
  {
    address,
    aliases,
    mac,
    networkId: network,
  }: Pick<EndpointConfig, "address" | "aliases" | "mac" | "networkId">,
  { ipv6Disabled }: Partial<InterfaceSettings>,
): AttachRequest {
  return {
    network,
    container: { id, name, hostname },
    aliases,
    address,
    mac,
    ...(ipv6Disabled && { ipv6Disabled }),
  };
}

function keyOf(containerId: string, networkId: string): string {
  return `${containerId}/${networkId}`;
}

function keyOfHeld({ containerId, networkId }: HeldPlace): string {
  return keyOf(containerId, networkId);
}

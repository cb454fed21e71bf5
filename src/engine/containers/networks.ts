/** The contract that connects containers which users make; a node's network reconciler implements it. Tasks' containers are connected by the worker. */
import type { Container } from "../../model/container.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import type { PublishedPort } from "../../model/port.ts";

export interface Connection {
  /** In the order of its interfaces. */
  readonly networks: Container["networks"];
  /** Ports of this machine that lead to it, each with its number. */
  readonly ports: readonly PublishedPort[];
}

/** Rejections are ShoalErrors in docker's words. */
export interface ContainerNetworks {
  /** Finds the networks that the endpoints name, and fills in their ids and names. A missing network is a not-found error, unless `allowMissing` leaves its endpoint unchanged. */
  resolve(
    endpoints: readonly EndpointConfig[],
    options?: { readonly allowMissing: boolean },
  ): Promise<readonly EndpointConfig[]>;
  /** Takes over a container that ran before this process did. Before the kernel's networks are changed. */
  adopt(container: Container): void;
  /** Gives the container, by its `host.endpoints` and ports, addresses and numbers that are its own until `release`. Again after its endpoints have changed: what it has stays. */
  connect(container: Container): Promise<Connection>;
  /** The core has made it: resolves when it has its interfaces, its names answer, and its ports are open. */
  attach(containerId: string): Promise<void>;
  /** It has ended, or was never made. Resolves when its addresses are free, or after a bounded wait while no manager answers; never rejects. */
  release(containerId: string): Promise<void>;
}

/**
 * The interface that connects standalone containers to networks. The node's network reconciler
 * implements it. Task containers are connected by the worker instead.
 */
import type { Container } from "../../model/container.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import type { PublishedPort } from "../../model/port.ts";

export interface Connection {
  /** The container's networks, in the order of its interfaces. */
  readonly networks: Container["networks"];
  /** The host ports that are published to the container, with their allocated numbers. */
  readonly ports: readonly PublishedPort[];
}

/** The methods reject with ShoalErrors that use Docker's wording. */
export interface ContainerNetworks {
  /**
   * Looks up the network of each endpoint and fills in its ID and name. A missing network is a
   * "not-found" error unless `allowMissing` is set, in which case the endpoint is returned
   * unchanged.
   */
  resolve(
    endpoints: readonly EndpointConfig[],
    options?: { readonly allowMissing: boolean },
  ): Promise<readonly EndpointConfig[]>;
  /**
   * Takes over a container that was already running when the daemon started. Must be called before
   * the networks in the kernel are changed.
   */
  adopt(container: Container): void;
  /**
   * Allocates addresses and ports for the container's `host.endpoints` and published ports, and
   * holds them until `release`. Call it again after the endpoints change. Existing allocations are
   * kept.
   */
  connect(container: Container): Promise<Connection>;
  /**
   * Attaches a container that the core has created. Resolves when its interfaces exist, its DNS
   * names resolve and its ports are open.
   */
  attach(containerId: string): Promise<void>;
  /**
   * Releases the allocations of a container that has exited or was never created. Resolves when its
   * addresses are free, or after a timeout if no manager responds. Never rejects.
   */
  release(containerId: string): Promise<void>;
}

/** Classifies failed network operations by the containers that they block. */
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { NativeFailure, NetworkOp } from "../../wire/native.ts";
import { publishedPort } from "../plan/published-ports.ts";

/** The error messages of failed operations, grouped by what they affect. */
export interface NetworkFailures {
  /** Errors by sandbox. They block all containers on that network. */
  readonly sandboxes: ReadonlyMap<string, string>;
  /** Errors by bridge device. They block only the containers on that host bridge, not the swarm. */
  readonly bridges: ReadonlyMap<string, string>;
  /** Encryption errors. They block all containers on encrypted networks. */
  readonly encryption: ReadonlyMap<string, string>;
  /** Endpoint errors by container ID. */
  readonly endpoints: ReadonlyMap<string, string>;
  /**
   * Macvlan errors by container ID, for example because the parent interface is gone. These errors
   * do not block the swarm.
   */
  readonly macvlans: ReadonlyMap<string, string>;
  /**
   * Errors by container ID for interface settings that the kernel rejected. A retry cannot succeed.
   * These errors do not block the swarm.
   */
  readonly rejected: ReadonlyMap<string, string>;
  /** Errors by port key for ports that another process on the host is using. */
  readonly portsInUse: ReadonlyMap<string, string>;
  /** Errors by port key for ports that could not be opened for any other reason. */
  readonly ports: ReadonlyMap<string, string>;
  /** Errors by service virtual IP. Other services on the same network are not affected. */
  readonly services: ReadonlyMap<string, string>;
  /** Errors from applying network policy, by container ID or sandbox. */
  readonly policies: ReadonlyMap<string, string>;
  /** Errors from updating DNS names, by network or container. */
  readonly names: ReadonlyMap<string, string>;
  /**
   * The ports that another container or a swarm service already uses, keyed by the container or
   * task that requested them.
   */
  readonly refused: ReadonlyMap<string, PublishedPort>;
}
export const noFailures: NetworkFailures = {
  sandboxes: new Map(),
  bridges: new Map(),
  encryption: new Map(),
  endpoints: new Map(),
  macvlans: new Map(),
  rejected: new Map(),
  portsInUse: new Map(),
  ports: new Map(),
  services: new Map(),
  policies: new Map(),
  names: new Map(),
  refused: new Map(),
};

/** Groups the operations that the core rejected by what they affect. */
export function classifyFailures(
  failedOps: readonly { readonly op: NetworkOp; readonly failure: NativeFailure }[],
): Omit<NetworkFailures, "names" | "policies" | "refused"> {
  const sandboxes = new Map<string, string>();
  const bridges = new Map<string, string>();
  const encryption = new Map<string, string>();
  const endpoints = new Map<string, string>();
  const macvlans = new Map<string, string>();
  const rejected = new Map<string, string>();
  const portsInUse = new Map<string, string>();
  const ports = new Map<string, string>();
  const services = new Map<string, string>();
  for (const { op, failure } of failedOps) {
    const reason = `${failure.doing}: ${failure.message}`;
    switch (op.op) {
      case "host-bridge-add":
      case "host-bridge-remove":
        bridges.set(op.device, reason);
        break;
      case "host-endpoint-remove":
        endpoints.set(op.port, reason);
        break;
      case "endpoint-add":
      case "host-endpoint-add":
        // The bridge's own error already blocks its containers.
        if ("bridge" in op && bridges.has(op.bridge)) break;
        if (failure.code === "invalid")
          rejected.set(op.containerId, `configuring interface ${op.name}: ${failure.message}`);
        else (op.macvlan === undefined ? endpoints : macvlans).set(op.containerId, reason);
        break;
      case "port-put":
      case "port-remove":
        (failure.code === "conflict" ? portsInUse : ports).set(portKey(publishedPort(op)), reason);
        break;
      case "service-put":
      case "service-remove":
        services.set(op.address, reason);
        break;
      case "encryption-put":
      case "encryption-remove":
        encryption.set(op.op, reason);
        break;
      default:
        sandboxes.set(op.sandbox, reason);
    }
  }
  return {
    sandboxes,
    bridges,
    encryption,
    endpoints,
    macvlans,
    rejected,
    portsInUse,
    ports,
    services,
  };
}

/**
 * Returns the errors that prevent a revision from taking effect. A port that another host process
 * is using does not count, because Shoal cannot open it.
 */
export function blockingReasons(failures: NetworkFailures): readonly string[] {
  const { sandboxes, encryption, endpoints, ports, services, policies, names } = failures;
  return [sandboxes, encryption, endpoints, ports, services, policies, names].flatMap((reasons) => [
    ...reasons.values(),
  ]);
}

/** Network operations that failed, and who waits because of them. */
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { NativeFailure, NetworkOp } from "../../wire/native.ts";
import { publishedPort } from "../plan/published-ports.ts";

/** Reasons, by what they concern. */
export interface NetworkFailures {
  /** By sandbox: everybody on that network waits. */
  readonly sandboxes: ReadonlyMap<string, string>;
  /** By device: only the containers on that host bridge wait, and the swarm does not. */
  readonly bridges: ReadonlyMap<string, string>;
  /** At most one: everybody on an encrypted network waits. */
  readonly encryption: ReadonlyMap<string, string>;
  /** By container. */
  readonly endpoints: ReadonlyMap<string, string>;
  /** By container: an interface beside one that the machine may have lost. The swarm does not wait for it. */
  readonly macvlans: ReadonlyMap<string, string>;
  /** By container: the kernel rejected its own settings, so a retry cannot succeed. The swarm does not wait for it. */
  readonly rejected: ReadonlyMap<string, string>;
  /** Ports that a process of this machine has, by port key. */
  readonly taken: ReadonlyMap<string, string>;
  /** By port key: not open for another reason. */
  readonly ports: ReadonlyMap<string, string>;
  /** By virtual address: the others of its network work. */
  readonly services: ReadonlyMap<string, string>;
  /** By network or container. */
  readonly names: ReadonlyMap<string, string>;
  /** Ports that somebody else here or in the swarm has, by who wants one. */
  readonly refused: ReadonlyMap<string, PublishedPort>;
}
export const noFailures: NetworkFailures = {
  sandboxes: new Map(),
  bridges: new Map(),
  encryption: new Map(),
  endpoints: new Map(),
  macvlans: new Map(),
  rejected: new Map(),
  taken: new Map(),
  ports: new Map(),
  services: new Map(),
  names: new Map(),
  refused: new Map(),
};

/** Sorts the core's refusals. */
export function failuresOf(
  refusals: readonly { readonly op: NetworkOp; readonly failure: NativeFailure }[],
): Omit<NetworkFailures, "names" | "refused"> {
  const sandboxes = new Map<string, string>();
  const bridges = new Map<string, string>();
  const encryption = new Map<string, string>();
  const endpoints = new Map<string, string>();
  const macvlans = new Map<string, string>();
  const rejected = new Map<string, string>();
  const taken = new Map<string, string>();
  const ports = new Map<string, string>();
  const services = new Map<string, string>();
  for (const { op, failure } of refusals) {
    const why = `${failure.doing}: ${failure.message}`;
    switch (op.op) {
      case "host-bridge-add":
      case "host-bridge-remove":
        bridges.set(op.device, why);
        break;
      case "host-endpoint-remove":
        endpoints.set(op.port, why);
        break;
      case "endpoint-add":
      case "host-endpoint-add":
        if (failure.code === "invalid")
          rejected.set(op.containerId, `configuring interface ${op.name}: ${failure.message}`);
        else (op.macvlan === undefined ? endpoints : macvlans).set(op.containerId, why);
        break;
      case "port-put":
      case "port-remove":
        (failure.code === "conflict" ? taken : ports).set(portKey(publishedPort(op)), why);
        break;
      case "service-put":
      case "service-remove":
        services.set(op.address, why);
        break;
      case "encryption-put":
      case "encryption-remove":
        encryption.set(op.op, why);
        break;
      default:
        sandboxes.set(op.sandbox, why);
    }
  }
  return { sandboxes, bridges, encryption, endpoints, macvlans, rejected, taken, ports, services };
}

/** All that keeps a revision from being in force. A port that a process of this machine has is not ours to open: nobody waits for it. */
export function blocking(failures: NetworkFailures): readonly string[] {
  const { sandboxes, encryption, endpoints, ports, services, names } = failures;
  return [sandboxes, encryption, endpoints, ports, services, names].flatMap((reasons) => [
    ...reasons.values(),
  ]);
}

/** Allocates a service's published ports, using either the requested numbers or free ones. */
import { getText, type Message, named, say, withCode } from "../../lib/advice.ts";
import { isPortAllocated } from "../../model/endpoint.ts";
import { byServiceWithId } from "../../model/mentions.ts";
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

/**
 * The range from which ports are chosen if a service does not specify one (swarmkit
 * allocator/portallocator.go).
 */
export const dynamicPortMin = 30_000;
const dynamicPortMax = 32_767;

export type PortsResult =
  | { readonly kind: "given"; readonly ports: readonly PublishedPort[] }
  /** `reason` is shown to the user. */
  | { readonly kind: "waits"; readonly reason: string };

/** Tracks and allocates published ports during one allocator pass. */
export class PublishedPorts {
  readonly #view: View;
  /** The ports that were allocated in this pass. */
  readonly #allocatedPorts = new Set<string>();
  #hostPorts: ReadonlySet<string> | null = null;

  /** The instance is valid only as long as `view` is. */
  constructor(view: View) {
    this.#view = view;
  }

  /** Allocates all ports of the service, or none. Ports that were chosen earlier are kept. */
  allocate(service: Pick<Service, "id" | "spec" | "endpoint">): PortsResult {
    const requested = service.spec.ports;
    const explicit = requested.filter((port) => port.mode === "ingress" && port.published > 0);
    for (const port of explicit) {
      const reason = this.#conflictReason(port, service.id);
      if (reason !== null) return { kind: "waits", reason: getText(reason) };
    }
    const usedByService = new Set(requested.filter(({ published }) => published > 0).map(portKey));
    const isFree = (port: PublishedPort): boolean =>
      !usedByService.has(portKey(port)) && this.#conflictReason(port, service.id) === null;
    const ports = [...requested];
    const previousPorts = portsByIdentity(service.endpoint?.ports ?? []);
    const findPreviousPort = (port: PublishedPort) => {
      const candidates = previousPorts.get(portIdentity(port)) ?? [];
      for (let previous = candidates.pop(); previous !== undefined; previous = candidates.pop()) {
        if (isPortAllocated(port, previous) && isFree(previous)) return previous;
      }
      return null;
    };
    // Restore the kept ports first, so that their numbers are not chosen for other ports of the
    // service.
    for (const find of [findPreviousPort, this.#portChooser(isFree)]) {
      for (const [index, port] of ports.entries()) {
        if (port.mode === "host" || port.published > 0) continue;
        const found = find(port);
        if (found === null) continue;
        usedByService.add(portKey(found));
        ports[index] = found;
      }
    }
    const unallocated = ports.find(({ mode, published }) => mode === "ingress" && published === 0);
    if (unallocated !== undefined) {
      const range = `${dynamicPortMin} to ${dynamicPortMax}`;
      const reason = `no free ${unallocated.protocol} port is left from ${range} for target port ${unallocated.target}; specify the published port explicitly`;
      return { kind: "waits", reason: getText(reason) };
    }
    for (const port of ports) if (port.mode === "ingress") this.#allocatedPorts.add(portKey(port));
    return { kind: "given", ports };
  }

  /**
   * Returns a function that chooses the lowest free port number. For each protocol, a search
   * continues where the previous search ended.
   */
  #portChooser(
    isFree: (port: PublishedPort) => boolean,
  ): (port: PublishedPort) => PublishedPort | null {
    const next = { tcp: dynamicPortMin, udp: dynamicPortMin, sctp: dynamicPortMin };
    return (port) => {
      while (next[port.protocol] <= dynamicPortMax) {
        const chosen = { ...port, published: next[port.protocol]++ };
        if (isFree(chosen) && !this.#portsInHostMode().has(portKey(chosen))) return chosen;
      }
      return null;
    };
  }

  #conflictReason(port: PublishedPort, serviceId: string): Message | null {
    const key = portKey(port);
    for (const other of this.#view.table("services").by("published", key)) {
      if (other.id !== serviceId) return portInUseMessage(port.published, other, "ingress");
    }
    return this.#allocatedPorts.has(key) ? `port '${port.published}' is already in use` : null;
  }

  /** Returns the host-mode ports of all services, which are never chosen as ingress ports. */
  #portsInHostMode(): ReadonlySet<string> {
    if (this.#hostPorts !== null) return this.#hostPorts;
    const found = new Set<string>();
    for (const { spec } of this.#view.table("services").all()) {
      for (const port of spec.ports) if (port.mode === "host") found.add(portKey(port));
    }
    this.#hostPorts = found;
    return found;
  }
}

function portIdentity({ protocol, target, name }: PublishedPort): string {
  return `${protocol} ${target} ${name}`;
}

/** Groups ports by protocol, target and name. Each group is in reverse order. */
function portsByIdentity(ports: readonly PublishedPort[]): ReadonlyMap<string, PublishedPort[]> {
  const groups = new Map<string, PublishedPort[]>();
  for (const port of ports.toReversed()) {
    const group = groups.get(portIdentity(port)) ?? [];
    groups.set(portIdentity(port), group);
    group.push(port);
  }
  return groups;
}

/** Returns Docker's message for a port conflict (swarmkit manager/controlapi/service.go). */
export function portInUseMessage(
  published: number,
  { id, spec }: Pick<Service, "id" | "spec">,
  mode: PublishedPort["mode"],
): Message {
  const portKind = mode === "ingress" ? "an ingress port" : "a host-published port";
  return withCode(
    "port-in-use",
    say`port '${named("port", String(published))}' is already in use ${byServiceWithId(spec.name, id)} as ${portKind}`,
  );
}

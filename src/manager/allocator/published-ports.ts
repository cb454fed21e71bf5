/** Which ports a service has on the nodes: those that it asked for, or free ones. */
import { isPortAllocated } from "../../model/endpoint.ts";
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

/** Where a port is chosen when a service does not name one (swarmkit allocator/portallocator.go). */
const chosenPortMin = 30_000;
const chosenPortMax = 32_767;

export type PortsResult =
  | { readonly kind: "given"; readonly ports: readonly PublishedPort[] }
  /** In words for the user. */
  | { readonly kind: "waits"; readonly reason: string };

/** The ports of the nodes, as one decision finds and takes them. */
export class PublishedPorts {
  readonly #view: View;
  /** Given by this decision. */
  readonly #taken = new Set<string>();
  #hostPorts: ReadonlySet<string> | null = null;

  /** Used within one reading of `view`. */
  constructor(view: View) {
    this.#view = view;
  }

  /** All ports of the service, or none. One that was chosen for it before stays. */
  give(service: Pick<Service, "id" | "spec" | "endpoint">): PortsResult {
    const asked = service.spec.ports;
    const named = asked.filter((port) => port.mode === "ingress" && port.published > 0);
    for (const port of named) {
      const reason = this.#whyTaken(port, service.id);
      if (reason !== null) return { kind: "waits", reason };
    }
    const own = new Set(asked.filter(({ published }) => published > 0).map(portKey));
    const isFree = (port: PublishedPort): boolean =>
      !own.has(portKey(port)) && this.#whyTaken(port, service.id) === null;
    const ports = [...asked];
    const earlier = portsByIdentity(service.endpoint?.ports ?? []);
    const keptPort = (port: PublishedPort) => {
      const candidates = earlier.get(identityOf(port)) ?? [];
      for (let old = candidates.pop(); old !== undefined; old = candidates.pop()) {
        if (isPortAllocated(port, old) && isFree(old)) return old;
      }
      return null;
    };
    // Kept ports come first, so that no other port of the service is given their numbers.
    for (const find of [keptPort, this.#portChooser(isFree)]) {
      for (const [at, port] of ports.entries()) {
        if (port.mode === "host" || port.published > 0) continue;
        const found = find(port);
        if (found === null) continue;
        own.add(portKey(found));
        ports[at] = found;
      }
    }
    const unserved = ports.find(({ mode, published }) => mode === "ingress" && published === 0);
    if (unserved !== undefined) {
      const range = `${chosenPortMin} to ${chosenPortMax}`;
      const reason = `no free ${unserved.protocol} port is left from ${range} for target port ${unserved.target}; name the published port`;
      return { kind: "waits", reason };
    }
    for (const port of ports) if (port.mode === "ingress") this.#taken.add(portKey(port));
    return { kind: "given", ports };
  }

  /** Returns a function that chooses the lowest free number. Each search continues after the previous one of its protocol. */
  #portChooser(
    isFree: (port: PublishedPort) => boolean,
  ): (port: PublishedPort) => PublishedPort | null {
    const next = { tcp: chosenPortMin, udp: chosenPortMin, sctp: chosenPortMin };
    return (port) => {
      while (next[port.protocol] <= chosenPortMax) {
        const chosen = { ...port, published: next[port.protocol]++ };
        if (isFree(chosen) && !this.#portsInHostMode().has(portKey(chosen))) return chosen;
      }
      return null;
    };
  }

  #whyTaken(port: PublishedPort, serviceId: string): string | null {
    const key = portKey(port);
    for (const other of this.#view.table("services").by("published", key)) {
      if (other.id !== serviceId) return portInUse(port.published, other, "ingress");
    }
    return this.#taken.has(key) ? `port '${port.published}' is already in use` : null;
  }

  /** A port that is open on some nodes for one task each is chosen for no service. */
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

function identityOf({ protocol, target, name }: PublishedPort): string {
  return `${protocol} ${target} ${name}`;
}

/** Groups ports by what a spec says about them. Each group is in reverse order. */
function portsByIdentity(ports: readonly PublishedPort[]): ReadonlyMap<string, PublishedPort[]> {
  const groups = new Map<string, PublishedPort[]>();
  for (const port of ports.toReversed()) {
    const group = groups.get(identityOf(port)) ?? [];
    groups.set(identityOf(port), group);
    group.push(port);
  }
  return groups;
}

/** In docker's words (swarmkit manager/controlapi/service.go). */
export function portInUse(
  published: number,
  { id, spec }: Pick<Service, "id" | "spec">,
  mode: PublishedPort["mode"],
): string {
  const how = mode === "ingress" ? "an ingress port" : "a host-published port";
  return `port '${published}' is already in use by service '${spec.name}' (${id}) as ${how}`;
}

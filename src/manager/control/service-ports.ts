/** The published ports of a service: refused where they cannot be, numbered where they can. */
import { failure } from "../../lib/errors.ts";
import { keepsClientAddress } from "../../model/client-address.ts";
import { nodeNetworks, noEndpoint, publishesIngress } from "../../model/endpoint.ts";
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { Endpoint, Service, ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { noIngressNetwork } from "../allocator/endpoints.ts";
import { PublishedPorts, portInUse } from "../allocator/published-ports.ts";
import { ingressNetwork } from "../ingress.ts";
import { rpcError } from "./commit.ts";

/** Largest number of a port. */
const portMax = 65_535;

/**
 * The service's endpoint with a new spec: its ports with their numbers, and the virtual addresses that it had;
 * the allocator gives the others. Throws in swarmkit's words (manager/controlapi/service.go) where the ports cannot be.
 */
export function endpointOf(
  view: View,
  service: Pick<Service, "id" | "spec" | "endpoint">,
): Endpoint {
  const { spec } = service;
  checkPorts(spec);
  checkNodeNetworks(spec);
  checkConflicts(view, service);
  checkWayOut(view, spec);
  if (publishesIngress(spec) && ingressNetwork(view) === null) {
    throw rpcError("failed-precondition", noIngressNetwork);
  }
  const given = new PublishedPorts(view).allocate(service);
  if (given.kind === "waits") throw rpcError("unavailable", given.reason);
  return { ...(service.endpoint ?? noEndpoint), ports: given.ports };
}

function checkPorts({ endpointMode, ports }: ServiceSpec): void {
  const seen = new Set<string>();
  for (const port of ports) {
    for (const number of [port.target, port.published]) {
      if (number <= portMax) continue;
      throw rpcError("invalid", `EndpointSpec: invalid port ${number}: the largest is ${portMax}`);
    }
    if (port.target === 0) {
      throw rpcError("invalid", "EndpointSpec: a published port must name its target port");
    }
    if (endpointMode === "dnsrr" && port.mode === "ingress") {
      throw rpcError(
        "invalid",
        "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
      );
    }
    if (port.published === 0) continue;
    if (seen.has(portKey(port))) {
      throw rpcError("invalid", "EndpointSpec: duplicate published ports provided");
    }
    seen.add(portKey(port));
  }
}

/** A task without a network namespace of its own has the node's ports as they are. */
function checkNodeNetworks({ task, ports }: ServiceSpec): void {
  const targets = task.networks.map(({ target }) => target);
  if (!targets.includes(nodeNetworks[0])) return;
  if (targets.length > 1) {
    throw failure(
      "invalid",
      "a service on network host cannot have other networks: its tasks use those of their nodes",
    );
  }
  const moved = ports.find(
    (port) => port.mode === "ingress" || (port.published > 0 && port.published !== port.target),
  );
  if (moved === undefined) return;
  throw failure(
    "invalid",
    `a service on network host cannot publish port ${moved.target}${moved.mode === "ingress" ? " in ingress mode" : ` as ${moved.published}`}: its tasks open their ports on their nodes themselves`,
  );
}

/** Answers to clients whose address is kept need a way out, which tasks on internal networks must not have. */
function checkWayOut(view: View, spec: ServiceSpec): void {
  const targets = spec.task.networks.map(({ target }) => target);
  if (targets.length === 0 || !keepsClientAddress(spec)) return;
  const isInternal = (id: string) => view.table("networks").get(id)?.spec.internal === true;
  if (!targets.every(isInternal)) return;
  throw failure(
    "invalid",
    "the label shoal.publish cannot keep clients' addresses: every network of the service is internal; add one that is not, or leave the label out",
  );
}

/** Ingress ports are the service's alone; one in host mode may be open for other services on other nodes. */
function checkConflicts(view: View, { id, spec }: Pick<Service, "id" | "spec">): void {
  const modes = new Map(
    spec.ports.filter(({ published }) => published > 0).map((port) => [portKey(port), port.mode]),
  );
  if (modes.size === 0) return;
  const clashes = (port: PublishedPort): boolean => {
    const mode = modes.get(portKey(port));
    return mode !== undefined && (port.mode === "ingress" || mode === "ingress");
  };
  for (const other of view.table("services").all()) {
    if (other.id === id) continue;
    const port = [...other.spec.ports, ...(other.endpoint?.ports ?? [])].find(clashes);
    if (port !== undefined) throw rpcError("invalid", portInUse(port.published, other, port.mode));
  }
}

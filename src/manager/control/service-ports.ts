/** Validates and allocates a service's published ports. */
import { failure } from "../../lib/errors.ts";
import { keepsClientAddress } from "../../model/client-address.ts";
import { nodeNetworks, noEndpoint, publishesIngress } from "../../model/endpoint.ts";
import { type PublishedPort, portKey } from "../../model/port.ts";
import type { Endpoint, Service, ServiceSpec } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { noIngressNetworkMessage } from "../allocator/endpoints.ts";
import { PublishedPorts, portInUseMessage } from "../allocator/published-ports.ts";
import { ingressNetwork } from "../common/ingress.ts";
import { rpcError } from "./commit.ts";

/** The highest port number. */
const portMax = 65_535;

/**
 * Returns the service's endpoint for a new spec, with allocated ports and its existing virtual IPs.
 * The allocator adds any missing IPs later. Throws with swarmkit's messages for invalid ports
 * (manager/controlapi/service.go).
 */
export function planEndpoint(
  view: View,
  service: Pick<Service, "id" | "spec" | "endpoint">,
): Endpoint {
  const { spec } = service;
  checkPorts(spec);
  checkNodeNetworks(spec);
  checkConflicts(view, service);
  checkEgress(view, spec);
  if (publishesIngress(spec) && ingressNetwork(view) === null) {
    throw rpcError("failed-precondition", noIngressNetworkMessage);
  }
  const portsResult = new PublishedPorts(view).allocate(service);
  if (portsResult.kind === "waits") throw rpcError("unavailable", portsResult.reason);
  return { ...(service.endpoint ?? noEndpoint), ports: portsResult.ports };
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

/**
 * Validates a service on the host network. Its tasks bind their ports directly on the node, so the
 * ports cannot be remapped.
 */
function checkNodeNetworks({ task, ports }: ServiceSpec): void {
  const targets = task.networks.map(({ target }) => target);
  if (!targets.includes(nodeNetworks[0])) return;
  if (targets.length > 1) {
    throw failure(
      "invalid",
      "a service on network host cannot have other networks: its tasks use their nodes' network interfaces",
    );
  }
  const remapped = ports.find(
    (port) => port.mode === "ingress" || (port.published > 0 && port.published !== port.target),
  );
  if (remapped === undefined) return;
  throw failure(
    "invalid",
    `a service on network host cannot publish port ${remapped.target}${remapped.mode === "ingress" ? " in ingress mode" : ` as ${remapped.published}`}: its tasks listen directly on their nodes' ports`,
  );
}

/**
 * Rejects a service that preserves client addresses but has only internal networks. Its replies
 * would need an egress route, which internal networks do not provide.
 */
function checkEgress(view: View, spec: ServiceSpec): void {
  const targets = spec.task.networks.map(({ target }) => target);
  if (targets.length === 0 || !keepsClientAddress(spec)) return;
  const isInternal = (id: string) => view.table("networks").get(id)?.spec.internal === true;
  if (!targets.every(isInternal)) return;
  throw failure(
    "invalid",
    "the label shoal.publish cannot keep clients' addresses: every network of the service is internal; add one that is not, or leave the label out",
  );
}

/**
 * Rejects ports that conflict with another service. An ingress port belongs to one service. A
 * host-mode port can be shared by services that run on different nodes.
 */
function checkConflicts(view: View, { id, spec }: Pick<Service, "id" | "spec">): void {
  const modes = new Map(
    spec.ports.filter(({ published }) => published > 0).map((port) => [portKey(port), port.mode]),
  );
  if (modes.size === 0) return;
  const conflicts = (port: PublishedPort): boolean => {
    const mode = modes.get(portKey(port));
    return mode !== undefined && (port.mode === "ingress" || mode === "ingress");
  };
  for (const other of view.table("services").all()) {
    if (other.id === id) continue;
    const port = [...other.spec.ports, ...(other.endpoint?.ports ?? [])].find(conflicts);
    if (port === undefined) continue;
    throw rpcError("invalid", portInUseMessage(port.published, other, port.mode));
  }
}

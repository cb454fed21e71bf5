/** Finds the backends of a published port in the routes that a node has been given. */
import type { NetworkAssignment } from "../../src/overlay-net/node/networks.ts";
import {
  backendsByService,
  findOrigin,
  planBackends,
} from "../../src/overlay-net/plan/backends.ts";
import type { NetworkPeer } from "../../src/wire/session.ts";

/** The clients send many requests between two assignments. */
const plans = new WeakMap<NetworkAssignment, Map<number, readonly NetworkPeer[]>>();

export function listBackends(routes: NetworkAssignment, port: number): readonly NetworkPeer[] {
  const byPort = plans.get(routes) ?? new Map<number, readonly NetworkPeer[]>();
  const backends = byPort.get(port) ?? planPort(routes, port);
  plans.set(routes, byPort.set(port, backends));
  return backends;
}

function planPort(routes: NetworkAssignment, port: number): readonly NetworkPeer[] {
  const { endpoints, peers, networks, nodeId } = routes;
  const endpoint = endpoints.find(({ ingressPorts }) =>
    ingressPorts.some(({ published }) => published === port),
  );
  const ingressId = networks.find(({ spec }) => spec.ingress)?.id;
  const serving = backendsByService(peers.filter(({ networkId }) => networkId === ingressId));
  const origin = findOrigin(peers, nodeId);
  return planBackends(serving.get(endpoint?.key ?? "") ?? [], endpoint ?? {}, origin);
}

/**
 * Determines the host's address for containers, and warns about networks whose bridge is not on the
 * host.
 */
import { uplinkHostAddress } from "../../model/defaults.ts";
import { isDisjoint } from "../plan/gateway-network.ts";
import { findDefaultBridge, type LocalNetwork } from "../plan/local-network.ts";
import { localSandboxName, type NetworkState } from "../plan/plan.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";

/** The ID that represents the ingress sandbox among the endpoints of `docker_gwbridge`. */
export const ingressUserId = "ingress-sbox";
/** The maximum number of networks that one warning lists. */
const namesMax = 5;

/** Returns the addresses of `host-gateway`: the gateways of the default bridge network, if the host has them. */
export function hostGatewayAddresses(
  localNetworks: readonly LocalNetwork[],
  state: NetworkState | null,
): readonly string[] {
  // Without that network, the host's address on any other bridge serves.
  const bridge =
    findDefaultBridge(localNetworks) ??
    localNetworks.find(
      ({ inhibitIpv4, macvlan, overlapsHost }) => !inhibitIpv4 && !macvlan && !overlapsHost,
    );
  if (bridge === undefined) return [uplinkHostAddress];
  const isOnHost = !bridge.overlapsHost && !state?.sandboxes.has(localSandboxName(bridge));
  if (!isOnHost) return [uplinkHostAddress];
  return bridge.ipv6 ? [bridge.gateway, bridge.ipv6.gateway] : [bridge.gateway];
}

/** Returns the `docker info` warnings about networks whose gateway is not on the host. */
export function layoutWarnings(
  localNetworks: readonly LocalNetwork[],
  {
    assignment,
    current: state,
    gatewayProblem,
  }: Pick<NetworkReconciler, "assignment" | "current" | "gatewayProblem">,
): readonly string[] {
  const networksInSandboxes = localNetworks.filter(
    ({ bridgeName, macvlan }) => macvlan === undefined && state?.bridges.has(bridgeName) === false,
  );
  const overlapping = networksInSandboxes.filter(({ overlapsHost }) => overlapsHost);
  const fromEarlierRelease = networksInSandboxes.filter(
    (network) => !network.overlapsHost && state?.sandboxes.has(localSandboxName(network)),
  );
  const gateway = localNetworks.find(({ isGateway }) => isGateway);
  const overlappingOverlays = assignment.networks.filter(
    (network) => gateway !== undefined && !isDisjoint(gateway, network),
  );
  const effect =
    "The host does not have their gateway addresses, and sees their containers with link-local addresses.";
  return [
    overlapping.length > 0 &&
      `These networks overlap a network of the host: ${formatNames(overlapping)}. ${effect} Create them with other subnets.`,
    fromEarlierRelease.length > 0 &&
      `These networks have containers that an earlier release started: ${formatNames(fromEarlierRelease)}. ${effect} A network moves to the host when all its containers have stopped.`,
    overlappingOverlays.length > 0 &&
      `These overlay networks overlap docker_gwbridge (${gateway?.subnet}): ${formatNames(overlappingOverlays.map(({ spec }) => spec))}. Their tasks reach the host through link-local addresses. Create them with other subnets.`,
    gatewayProblem !== null &&
      `The network docker_gwbridge could not be created: ${gatewayProblem}. Tasks reach the host through link-local addresses. Remove unused networks, or add an address pool.`,
  ].flatMap((text) => (text === false ? [] : [`WARNING: ${text}`]));
}

function formatNames(networks: readonly { readonly name: string }[]): string {
  const names = networks.slice(0, namesMax).map(({ name }) => name);
  const omitted = networks.length - names.length;
  return omitted > 0 ? `${names.join(", ")} and ${omitted} more` : names.join(", ");
}

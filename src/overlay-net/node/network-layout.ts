/** The host's address for containers, and warnings about networks whose bridge is not on the host. */
import { uplinkHostAddress } from "../../model/defaults.ts";
import { isDisjoint } from "../plan/gateway-network.ts";
import { defaultBridgeOf, type LocalNetwork } from "../plan/local-network.ts";
import { localSandboxName, type NetworkState } from "../plan/plan.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";

/** Stands for the ingress sandbox among the endpoints of `docker_gwbridge`. */
export const ingressUserId = "ingress-sbox";
/** The most networks that one warning names. */
const namesMax = 5;

/** Returns the address of `host-gateway`: the gateway of the default bridge network, if the host has that address. */
export function hostGatewayOf(locals: readonly LocalNetwork[], state: NetworkState | null): string {
  const bridge = defaultBridgeOf(locals);
  const isOnHost = !bridge.overlapsHost && !state?.sandboxes.has(localSandboxName(bridge));
  return isOnHost ? bridge.gateway : uplinkHostAddress;
}

/** Returns the warnings of `docker info` about networks whose gateway is not on the host. */
export function layoutWarnings(
  locals: readonly LocalNetwork[],
  {
    assignment,
    current: state,
    gatewayProblem,
  }: Pick<NetworkReconciler, "assignment" | "current" | "gatewayProblem">,
): readonly string[] {
  const offHost = locals.filter(
    ({ bridgeName, macvlan }) => macvlan === undefined && state?.bridges.has(bridgeName) === false,
  );
  const overlapping = offHost.filter(({ overlapsHost }) => overlapsHost);
  const older = offHost.filter(
    (network) => !network.overlapsHost && state?.sandboxes.has(localSandboxName(network)),
  );
  const gateway = locals.find(({ isGateway }) => isGateway);
  const clashing = assignment.networks.filter(
    (one) => gateway !== undefined && !isDisjoint(gateway, one),
  );
  const effect =
    "The host does not have their gateway addresses, and sees their containers with link-local addresses.";
  return [
    overlapping.length > 0 &&
      `These networks overlap a network of the host: ${namesOf(overlapping)}. ${effect} Create them with other subnets.`,
    older.length > 0 &&
      `These networks have containers that an earlier release started: ${namesOf(older)}. ${effect} A network moves to the host when all its containers have stopped.`,
    clashing.length > 0 &&
      `These overlay networks overlap docker_gwbridge (${gateway?.subnet}): ${namesOf(clashing.map(({ spec }) => spec))}. Their tasks reach the host through link-local addresses. Create them with other subnets.`,
    gatewayProblem !== null &&
      `The network docker_gwbridge could not be created: ${gatewayProblem}. Tasks reach the host through link-local addresses. Remove unused networks, or add an address pool.`,
  ].flatMap((text) => (text === false ? [] : [`WARNING: ${text}`]));
}

function namesOf(networks: readonly { readonly name: string }[]): string {
  const names = networks.slice(0, namesMax).map(({ name }) => name);
  const more = networks.length - names.length;
  return more > 0 ? `${names.join(", ")} and ${more} more` : names.join(", ");
}

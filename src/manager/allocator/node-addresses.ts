/**
 * Allocates each node an address on the ingress network, which the node uses to forward external
 * clients to tasks.
 */

import { after } from "../../lib/clock.ts";
import { formatIpv4, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import type { Network } from "../../model/network.ts";
import type { Node } from "../../model/node.ts";
import { isHostAddress } from "../../overlay-net/plan/addresses.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, Change, View } from "../../store/types.ts";
import type { Controller } from "../common/controller.ts";
import { ingressNetwork } from "../common/ingress.ts";
import { NetworkAddresses } from "./network-addresses.ts";

/**
 * The maximum number of nodes in one pass. They are written in one action group, which must fit in
 * one log entry.
 */
const nodesPerDecisionMax = 100;
/** How long to wait before retrying nodes that got no address. */
const retryMs = 1_000;
/** The controller has a single key, because all nodes share the ingress network. */
const controllerKey = "nodes";

export const nodeAddressController: Controller = {
  name: "node-addresses",
  keysForChange: (change) => (isRelevantChange(change) ? [controllerKey] : []),
  keysAtStart: () => [controllerKey],
  reconcile(_key, view, now) {
    const ingress = ingressNetwork(view);
    const outdated = findOutdatedNodes(view, ingress);
    const batch = outdated.slice(0, nodesPerDecisionMax);
    const actions =
      ingress === null
        ? batch.map((node) => updateRow("nodes", node, { ingressAddress: null }))
        : allocateAddresses(view, ingress, batch);
    // Poll while the network is full, because freeing an address does not trigger this controller.
    const requeueAt = actions.length < outdated.length ? after(now, retryMs) : null;
    return { groups: actions.length === 0 ? [] : [actions], requeueAt };
  },
};

/** Returns whether a node or the ingress network was added or removed. */
function isRelevantChange(change: Change): boolean {
  if (change.table === "nodes") return change.before === null || change.after === null;
  if (change.table !== "networks") return false;
  const { before, after } = change;
  return (before ?? after)?.spec.ingress === true && before?.subnet !== after?.subnet;
}

/**
 * Returns the nodes that lack a valid ingress address, or that still have one after the ingress
 * network was removed.
 */
function findOutdatedNodes(view: View, ingress: Network | null): readonly Node[] {
  const nodes = view.table("nodes");
  const outdated = [...nodes.by("has-ingress-address", "yes")].filter(
    ({ ingressAddress }) => ingress === null || !isValidAddress(ingressAddress ?? "", ingress),
  );
  if (ingress === null) return outdated;
  for (const node of nodes.by("has-ingress-address", "no")) {
    // Stop once there are more nodes than one pass can write, including its write to the network's
    // row. The caller then knows that another pass is needed.
    if (outdated.length > nodesPerDecisionMax + 1) break;
    outdated.push(node);
  }
  return outdated;
}

function isValidAddress(text: string, { subnet, gateway }: Network): boolean {
  const block = parseCidr(subnet)?.block;
  const address = parseIpv4(text);
  return (
    block !== undefined && address !== null && isHostAddress(block, address) && text !== gateway
  );
}

/**
 * Returns the actions that allocate addresses to as many nodes as possible and store the network's
 * cursor.
 */
function allocateAddresses(view: View, ingress: Network, nodes: readonly Node[]): ActionGroup {
  const addresses = new NetworkAddresses(view);
  const actions: Action[] = [];
  for (const node of nodes) {
    if (addresses.unavailableReason(ingress.id) !== null) break;
    const ingressAddress = formatIpv4(addresses.allocateNext(ingress.id).address);
    actions.push(updateRow("nodes", node, { ingressAddress }));
  }
  return actions.length === 0 ? [] : [...actions, ...addresses.cursorUpdates([ingress.id])];
}

/** Gives each node its own address on the ingress network, from which it asks tasks for clients outside. */

import { after } from "../../lib/clock.ts";
import { formatIpv4, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import type { Network } from "../../model/network.ts";
import type { Node } from "../../model/node.ts";
import { isHostAddress } from "../../overlay-net/plan/addresses.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, Change, View } from "../../store/types.ts";
import type { Controller } from "../controller.ts";
import { ingressNetwork } from "../ingress.ts";
import { NetworkAddresses } from "./network-addresses.ts";

/** Nodes that one decision gives addresses to: they go in one group, and a group in one log entry. */
const nodesPerDecisionMax = 100;
/** How long nodes without address wait for the next look. */
const retryMs = 1_000;
/** There is one key: the nodes share one network. */
const everything = "nodes";

export const nodeAddressController: Controller = {
  name: "node-addresses",
  keysForChange: (change) => (matters(change) ? [everything] : []),
  keysAtStart: () => [everything],
  reconcile(_key, view, now) {
    const ingress = ingressNetwork(view);
    const lacking = nodesToWrite(view, ingress);
    const some = lacking.slice(0, nodesPerDecisionMax);
    const written =
      ingress === null
        ? some.map((node) => updateRow("nodes", node, { ingressAddress: null }))
        : give(view, ingress, some);
    // Nodes that find the network full look again: an address that is freed there wakes nobody here.
    const requeueAt = written.length < lacking.length ? after(now, retryMs) : null;
    return { groups: written.length === 0 ? [] : [written], requeueAt };
  },
};

/** A node came or went, or the ingress network did. */
function matters(change: Change): boolean {
  if (change.table === "nodes") return change.before === null || change.after === null;
  if (change.table !== "networks") return false;
  const { before, after } = change;
  return (before ?? after)?.spec.ingress === true && before?.subnet !== after?.subnet;
}

/** Nodes without an address that is good on the ingress network, and those that keep one of a network that is gone. */
function nodesToWrite(view: View, ingress: Network | null): readonly Node[] {
  const nodes = view.table("nodes");
  const found = [...nodes.by("has-ingress-address", "yes")].filter(
    ({ ingressAddress }) => ingress === null || !isGood(ingressAddress ?? "", ingress),
  );
  if (ingress === null) return found;
  for (const node of nodes.by("has-ingress-address", "no")) {
    // Enough to know that another decision must follow, whose group also holds the network's row.
    if (found.length > nodesPerDecisionMax + 1) break;
    found.push(node);
  }
  return found;
}

function isGood(text: string, { subnet, gateway }: Network): boolean {
  const block = parseCidr(subnet)?.block;
  const address = parseIpv4(text);
  return (
    block !== undefined && address !== null && isHostAddress(block, address) && text !== gateway
  );
}

/** Writes as many nodes as the network has addresses for, and where its next search starts. */
function give(view: View, ingress: Network, nodes: readonly Node[]): ActionGroup {
  const addresses = new NetworkAddresses(view);
  const actions: Action[] = [];
  for (const node of nodes) {
    if (addresses.whyNone(ingress.id) !== null) break;
    const ingressAddress = formatIpv4(addresses.take(ingress.id).address);
    actions.push(updateRow("nodes", node, { ingressAddress }));
  }
  return actions.length === 0 ? [] : [...actions, ...addresses.cursorsOf([ingress.id])];
}

/**
 * Chooses the entry node that holds the swarm's shared address. A move breaks the connections to the
 * address, so it stays on its node for as long as that node can serve it.
 */
import { after, type Clock, type InstantMs, monotonic } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { contains, parseCidr, parseIpv4 } from "../../../lib/ipv4.ts";
import type { Controller } from "../../../manager/common/controller.ts";
import { isProxyTask } from "../../../manager/common/proxy-network.ts";
import { isShuttingDown, type Node, type SharedAddressStatus } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import type { AddressHolder } from "../model/settings.ts";
import { isServingEntry } from "./entry-nodes.ts";
import { getHttpState, isProxyNeeded, writeHttpState } from "./lookup.ts";

/** The address outlives a stopped daemon by at least 25 s, so it moves before it expires. */
export const stoppedHolderMsMax = 20_000;
const controllerKey = "address";

export function createAddressHolderController(wallClock: Clock): Controller {
  const clock = monotonic(wallClock);
  /** A new leader starts this wait over, because the daemon may be running and about to reconnect. */
  let stopped: { readonly nodeId: string; readonly since: InstantMs } | null = null;
  return {
    name: "http-address",
    keysForChange({ table, before, after: row }, view) {
      if (table === "http") return [controllerKey];
      if (getHttpState(view).settings.address === null) return [];
      const isRelevant =
        table === "nodes" || (table === "tasks" && isProxyTask(row ?? before ?? {}));
      return isRelevant ? [controllerKey] : [];
    },
    keysAtStart() {
      stopped = null;
      return [controllerKey];
    },
    reconcile(_key, view, now) {
      const { addressHolder } = getHttpState(view);
      const node = view.table("nodes").get(addressHolder?.nodeId ?? "");
      if (node?.state !== "disconnected") stopped = null;
      else if (stopped?.nodeId !== node.id) stopped = { nodeId: node.id, since: clock.now() };
      const leftMs = stopped && stopped.since + stoppedHolderMsMax - clock.now();
      const holder = chooseHolder(view, leftMs !== null && leftMs <= 0);
      const isSame = isDeepEqual(holder, addressHolder);
      return {
        groups: isSame ? [] : [[writeHttpState(view, { addressHolder: holder })]],
        requeueAt: leftMs !== null && leftMs > 0 ? after(now, leftMs) : null,
      };
    },
  };
}

/** Returns what the node reports about the address, if it is the chosen holder. */
export function findAddressStatus(view: View, node: Node): SharedAddressStatus | undefined {
  const { addressHolder } = getHttpState(view);
  const status = node.description?.httpProxy?.address;
  return addressHolder?.nodeId === node.id && status?.ip === addressHolder.ip ? status : undefined;
}

/** Returns why a node that serves does not hold the address although it should, or null. */
export function findAddressProblem(view: View, node: Node): string | null {
  const { settings, addressHolder } = getHttpState(view);
  const ip = settings.address;
  if (ip === null) return null;
  const holder = view.table("nodes").get(addressHolder?.nodeId ?? "");
  const isUnassigned = holder === undefined || !canServe(view, holder, ip);
  const problem =
    isUnassigned && listSubnetsOf(node, ip).length === 0
      ? "it is in no subnet of this node, and no other node holds it; choose a free address of the nodes' LAN with `shoal swarm update --http-address`"
      : findAddressStatus(view, node)?.problem;
  return problem ? `shared address ${ip}: ${problem}` : null;
}

function canServe(view: View, node: Node, ip: string): boolean {
  return isServingEntry(view, node) && listSubnetsOf(node, ip).length > 0;
}

/** Returns the node's routes that contain the address. */
function listSubnetsOf({ description }: Node, ip: string): readonly string[] {
  return (description?.routes ?? []).filter((subnet) => isInSubnet(ip, subnet));
}

function chooseHolder(view: View, hasStoppedTooLong: boolean): AddressHolder | null {
  const { settings, addressHolder } = getHttpState(view);
  const ip = settings.address;
  if (ip === null || !isProxyNeeded(view)) return null;
  const current = addressHolder?.ip === ip ? addressHolder : null;
  const node = view.table("nodes").get(current?.nodeId ?? "");
  // Until a node has held the address, it may be another host's, so each new holder must probe.
  const reported = node?.description?.httpProxy?.address;
  const isTakeover = current?.isTakeover === true || (reported?.ip === ip && reported.isHeld);
  if (
    node !== undefined &&
    canServe(view, node, ip) &&
    !isShuttingDown(node) &&
    !hasStoppedTooLong
  ) {
    return { ip, nodeId: node.id, isTakeover };
  }
  const [successor] = [...view.table("nodes").all()]
    .filter((entry) => entry.state === "ready" && canServe(view, entry, ip))
    .sort((a, b) => rank(a, ip) - rank(b, ip) || (a.id < b.id ? -1 : 1));
  const nodeId = successor?.id ?? current?.nodeId;
  return nodeId === undefined ? null : { ip, nodeId, isTakeover };
}

/**
 * The lowest rank is preferred. A route can lead through a gateway, but one that also contains the
 * node's own address is connected. A drained node is likely to be shut down next.
 */
function rank(node: Node, ip: string): number {
  const own = [node.address, node.description?.dataPathAddress ?? ""];
  const isConnected = listSubnetsOf(node, ip).some((subnet) =>
    own.some((address) => isInSubnet(address, subnet)),
  );
  return (isConnected ? 0 : 2) + (node.spec.availability === "drain" ? 1 : 0);
}

function isInSubnet(ip: string, subnet: string): boolean {
  const [address, block] = [parseIpv4(ip), parseCidr(subnet)?.block];
  return address !== null && block !== undefined && contains(block, address);
}

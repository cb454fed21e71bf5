/**
 * Creates the network between the HTTP proxies and the tasks, and reserves an address on it for the
 * proxy of each entry node. A node runs its proxy while it has that reservation.
 */

import { after, type InstantMs } from "../../../lib/clock.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { formatCidr, lastAddress, parseCidr } from "../../../lib/ipv4.ts";
import type { Random } from "../../../lib/random.ts";
import { NetworkAddresses } from "../../../manager/allocator/network-addresses.ts";
import { planNetwork } from "../../../manager/allocator/plan-network.ts";
import { attachmentTask } from "../../../manager/common/attachment-task.ts";
import { type Controller, type Decision, noChange } from "../../../manager/common/controller.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import {
  findHttpNetwork,
  findProxyTask,
  hasRoutedServices,
  isProxyTask,
} from "../../../manager/common/proxy-network.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { isHttpNetwork, proxyContainerId } from "../../../model/http-routes.ts";
import { shoalLabels } from "../../../model/labels.ts";
import type { Network, NetworkSpec } from "../../../model/network.ts";
import { automaticMtu, smallestUnderlay } from "../../../model/overlay-mtu.ts";
import { listClaimedHosts } from "../../../model/served-spec.ts";
import { insertRow, removeRow } from "../../../store/actions.ts";
import type { Action, Change, View } from "../../../store/types.ts";
import { findObstacle, listSelectedNodes } from "./entry-nodes.ts";
import { isProxyNeeded } from "./lookup.ts";

const networkName = "shoal-http";
/** The network has room for 8,189 tasks and proxies, unless that is over an eighth of its pool. */
const prefixLengthMin = 19;
const subnetsPerPool = 8;
/** The maximum number of nodes in one pass, whose writes must fit in one log entry. */
const nodesPerDecisionMax = 100;
const retryMs = 1_000;
const controllerKey = "proxies";

export const httpProxyController: Controller = {
  name: "http-proxies",
  keysForChange: (change, view) => (isRelevantChange(change, view) ? [controllerKey] : []),
  keysAtStart: () => [controllerKey],
  reconcile(_key, view, now, random) {
    const network = findHttpNetwork(view);
    if (network !== undefined) return attachProxies(view, network, now, random);
    const isNeeded = hasRoutedServices(view) || isProxyNeeded(view);
    if (!isNeeded || !managersHaveLevel(view, featureLevels.http)) return noChange;
    const row = planHttpNetwork(view);
    return row === null
      ? { groups: [], requeueAt: after(now, retryMs) }
      : { groups: [[insertRow("networks", { id: random.id(), ...row })]], requeueAt: null };
  },
};

function isRelevantChange({ table, before, after: row }: Change, view: View): boolean {
  switch (table) {
    case "http":
      return true;
    case "services":
      return (listClaimedHosts(before).length === 0) !== (listClaimedHosts(row).length === 0);
    case "networks":
      return before === null && row !== null && isHttpNetwork(row);
    case "tasks":
      return isProxyTask(row ?? before ?? {});
    case "nodes":
      return isProxyNeeded(view);
    default:
      return false;
  }
}

function attachProxies(view: View, network: Network, now: InstantMs, random: Random): Decision {
  const selected = isProxyNeeded(view) ? listSelectedNodes(view) : [];
  const entries = selected.filter((node) => findObstacle(view, node) === null);
  const entryIds = new Set(entries.map(({ id }) => id));
  const removals = [...view.table("tasks").by("http-proxy", "all")]
    .filter(({ nodeId }) => !entryIds.has(nodeId ?? ""))
    .map((task) => [removeRow("tasks", task)]);
  // The reservation of a node that stays down is orphaned, and is made again when the node returns.
  const missing = entries.filter(({ id, state }) => state === "ready" && !findProxyTask(view, id));
  const addresses = new NetworkAddresses(view);
  const inserts: Action[] = [];
  for (const node of missing.slice(0, nodesPerDecisionMax)) {
    const attachment = addresses.attachOne(network.id, null);
    if ("reason" in attachment) break;
    const container = { id: proxyContainerId, name: `${network.spec.name}-proxy`, hostname: "" };
    inserts.push(
      insertRow("tasks", attachmentTask(random.id(), node.id, container, attachment, now)),
    );
  }
  const additions =
    inserts.length > 0 ? [[...addresses.cursorUpdates([network.id]), ...inserts]] : [];
  return {
    groups: [...removals, ...additions],
    requeueAt: inserts.length < missing.length ? after(now, retryMs) : null,
  };
}

/** Returns null if no subnet is free. */
function planHttpNetwork(view: View): Omit<Network, "id" | "meta"> | null {
  let name = networkName;
  for (let number = 2; view.table("networks").by("name", name).next().done !== true; number++) {
    name = `${networkName}-${number}`;
  }
  for (const subnet of [...listLargeSubnets(view), null]) {
    const spec: NetworkSpec = {
      name,
      labels: { [shoalLabels.policy.key]: "http" },
      driver: "overlay",
      driverOptions: {},
      internal: true,
      attachable: false,
      ingress: false,
      subnet,
      gateway: null,
      addressRange: null,
      reservedAddresses: {},
    };
    const allocation = planNetwork(view, spec);
    if (allocation instanceof ShoalError) continue;
    const mtu = automaticMtu(smallestUnderlay(view.table("nodes").all()).mtu, spec);
    return { spec, ...allocation, mtu, cursor: allocation.gateway, removed: false };
  }
  return null;
}

/**
 * Returns subnets at the end of each address pool. Tasks cannot reach other hosts in the subnet, and
 * private networks most often use the start of a range.
 */
function listLargeSubnets(view: View): readonly string[] {
  const [cluster] = view.table("clusters").all();
  return (cluster?.addressPools ?? []).flatMap((text) => {
    const pool = parseCidr(text)?.block;
    if (pool === undefined) return [];
    const prefixLength = Math.max(prefixLengthMin, pool.prefixLength + Math.log2(subnetsPerPool));
    if (prefixLength >= (cluster?.subnetSize ?? 0)) return [];
    return Array.from({ length: subnetsPerPool }, (_, index) => {
      const base = lastAddress(pool) + 1 - (index + 1) * 2 ** (32 - prefixLength);
      return formatCidr({ base, prefixLength });
    });
  });
}

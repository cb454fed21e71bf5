/** Renders the upgrade in progress and the reboots of nodes, which only admins may read. */
import { type ComponentChild, h } from "preact";
import type { RebootStatusJson } from "../../features/maintenance/model/status.ts";
import { apiRequest } from "./engine.ts";
import { formatAge } from "./format.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import type { Overview, UpgradeRow } from "./overview.ts";

const refreshIntervalMs = 5_000;
const listedNodesMax = 20;

interface Item {
  /** Null for an upgrade that has not reached a node. */
  readonly node: { readonly id: string; readonly name: string } | null;
  readonly state: string;
  readonly hasFailed: boolean;
  readonly text: ComponentChild;
}

/** With a node ID, it lists only an upgrade and that node's reboot. */
export function maintenancePanel(overview: Overview, nodeId: string | null): ComponentChild {
  if (!hasRole("admin")) return null;
  return loader("maintenance", {
    load: () => apiRequest<RebootStatusJson>("GET", "/shoal/v1/reboots"),
    intervalMs: refreshIntervalMs,
    isQuiet: true,
    render(status) {
      const items = [
        ...Object.values(overview.upgrades).map(describeUpgrade),
        ...listReboots(status).filter(({ node }) => nodeId === null || node?.id === nodeId),
      ];
      if (items.length === 0) return null;
      const severity = items.some(({ hasFailed }) => hasFailed) ? "problem" : "notice";
      const omitted = items.length - listedNodesMax;
      return h("section", { class: `verdict attention maintenance ${severity}` }, [
        h("h2", null, "Maintenance"),
        h("ul", null, items.slice(0, listedNodesMax).map(renderItem)),
        omitted > 0 && h("p", { class: "why" }, `${omitted} more nodes require a reboot.`),
        status.Window !== "" && h("p", { class: "why" }, `Reboot window: ${status.Window}`),
      ]);
    },
  });
}

function renderItem({ node, state, hasFailed, text }: Item): ComponentChild {
  return h("li", null, [
    node !== null && h("a", { href: `#/nodes/${node.id}` }, node.name),
    h("span", { class: `state ${hasFailed ? "problem" : "notice"}` }, state),
    h("span", null, text),
  ]);
}

function describeUpgrade({ version, node, isRunning, failure }: UpgradeRow): Item {
  const subject = `The upgrade to ${version}`;
  if (isRunning) {
    const text = `${subject} ${node === null ? "is checking the nodes" : "has reached this node"}.`;
    return { node, state: "upgrading", hasFailed: false, text };
  }
  const text = [
    failure === null ? `${subject} was interrupted. ` : `${subject} has stopped: ${failure}. `,
    h("code", null, "shoal swarm upgrade --status"),
    " shows how to continue.",
  ];
  return { node, state: "upgrade stopped", hasFailed: true, text };
}

function listReboots({ Current, Pending }: RebootStatusJson): readonly Item[] {
  const pending = Pending.map(({ NodeID, Hostname, Reason }) => ({
    node: { id: NodeID, name: Hostname },
    state: "reboot required",
    hasFailed: false,
    text: Reason,
  }));
  if (Current === null) return pending;
  const { NodeID, Hostname, State, StartedAt, Error: reason } = Current;
  const hasFailed = State === "failed";
  const text = hasFailed
    ? [
        `${reason}. No other node is rebooted until you run `,
        h("code", null, "shoal node abort-reboot"),
        ".",
      ]
    : `The reboot began ${formatAge(StartedAt)} ago.`;
  const node = { id: NodeID, name: Hostname };
  return [{ node, state: hasFailed ? "reboot failed" : State, hasFailed, text }, ...pending];
}

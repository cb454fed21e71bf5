/** The cluster view, which shows each node with its tasks, colored by service. */

import { Component, type ComponentChild, createRef, h } from "preact";
import type { OpenAlerts } from "./alerts.ts";
import { attentionPanels } from "./attention.ts";
import { emptyState } from "./empty-state.ts";
import {
  compareNames,
  formatCountsByService,
  formatCpus,
  formatTime,
  gibibytes,
  percent,
  plural,
  serviceHue,
  serviceLetter,
} from "./format.ts";
import { formatTaskCount, healthBadge, needsAttention } from "./health.ts";
import { noServicesText } from "./lists.ts";
import { cpuMeter, meter } from "./meter.ts";
import { formatReservations } from "./node-resources.ts";
import type { LoadRow, NodeRow, Overview, ServiceRow, TaskRow } from "./overview.ts";
import { TaskGrid } from "./squares.ts";
import { type ClusterState, unassignedKey } from "./state.ts";

/** The maximum number of services listed with pending tasks. */
const pendingServicesMax = 20;
/** The number of node cards in the first render. The rest are added after the first paint. */
const initialCardCount = 40;

interface ClusterProps {
  readonly state: ClusterState;
  readonly overview: Overview;
  readonly alerts: OpenAlerts;
}
export class ClusterView extends Component<ClusterProps, { isWhole: boolean }> {
  override state: { isWhole: boolean } = { isWhole: false };

  override componentDidMount(): void {
    requestAnimationFrame(() => setTimeout(() => this.setState({ isWhole: true })));
  }
  override render(
    { state, overview, alerts }: ClusterProps,
    { isWhole: showsAllNodes }: { isWhole: boolean },
  ): ComponentChild {
    const { services } = overview;
    const unassignedTasks = (state.byNode.get(unassignedKey) ?? []).filter(
      ({ serviceId }) => !needsAttention(overview.health[serviceId]),
    );
    return h("div", { class: "cluster" }, [
      attentionPanels(overview, alerts),
      h(
        "ul",
        { class: "legend", key: "legend", "aria-label": "Services" },
        legend(overview, state),
      ),
      Object.keys(services).length === 0 && emptyState(noServicesText),
      unassignedTasks.length > 0 && pendingSection(unassignedTasks, services),
      h(
        "div",
        { class: "nodes", key: "nodes" },
        sortedNodes(overview.nodes)
          .slice(0, showsAllNodes ? undefined : initialCardCount)
          .map((node) =>
            h(NodeCard, {
              key: node.id,
              node,
              services,
              isInitialRender: !showsAllNodes,
              load: overview.loads[node.id],
              tasks: state.byNode.get(node.id) ?? noTasks,
            }),
          ),
      ),
    ]);
  }
}

const sortedNodesCache = new WeakMap<Overview["nodes"], readonly NodeRow[]>();
/** Sorts nodes by role (managers first) and name. The result is cached until a node changes. */
function sortedNodes(nodes: Overview["nodes"]): readonly NodeRow[] {
  let sorted = sortedNodesCache.get(nodes);
  if (sorted === undefined) {
    sorted = Object.values(nodes).sort(
      (a, b) => compareNames(a.role, b.role) || compareNames(a.name, b.name),
    );
    sortedNodesCache.set(nodes, sorted);
  }
  return sorted;
}

/** Renders the unassigned tasks, grouped by service, with one reason per service. */
function pendingSection(tasks: readonly TaskRow[], services: Overview["services"]): ComponentChild {
  const taskByService = new Map(tasks.map((task) => [task.serviceId, task]));
  const countTasks = (id: string) => tasks.filter(({ serviceId }) => serviceId === id).length;
  return h("section", { class: "node waits", key: "waiting" }, [
    h("h2", null, `${plural(tasks.length, "task")} without a node`),
    h(
      "ul",
      null,
      [...taskByService.values()]
        .slice(0, pendingServicesMax)
        .map(({ serviceId, error }) =>
          h("li", { key: serviceId }, [
            h("a", { href: `#/services/${serviceId}` }, [
              swatch(services[serviceId], "task waiting"),
              services[serviceId]?.name ?? "a removed service",
            ]),
            h(
              "span",
              { class: "why" },
              `${plural(countTasks(serviceId), "task")}: ${error || "waiting to be scheduled"}`,
            ),
          ]),
        ),
    ),
  ]);
}
const noTasks: readonly TaskRow[] = [];

function swatch(service: ServiceRow | undefined, classes: string): ComponentChild {
  const style = `--hue:${serviceHue(service?.id ?? "")}`;
  return h("i", {
    class: classes,
    style,
    "aria-hidden": "true",
    "data-letter": serviceLetter(service),
  });
}

/** A waiting service that has no square is already listed among those that need attention. */
function legend(overview: Overview, state: ClusterState): ComponentChild[] {
  const hasSquare = (id: string) => state.byService.get(id)?.some(({ nodeId }) => nodeId !== null);
  return Object.values(overview.services)
    .filter(({ id }) => overview.health[id]?.state !== "waiting" || hasSquare(id))
    .sort((a, b) => compareNames(a.name, b.name))
    .map((service) => {
      const health = overview.health[service.id];
      return h(
        "li",
        { key: service.id },
        h("a", { href: `#/services/${service.id}`, title: health?.summary }, [
          swatch(service, "task"),
          h("span", null, service.name),
          h("b", null, formatTaskCount(service, health)),
          health?.state !== "healthy" && healthBadge(health),
          health?.nextRunAt != null &&
            h("span", { class: "why" }, `next run ${formatTime(health.nextRunAt)}`),
        ]),
      );
    });
}

const visibilityCallbacks = new WeakMap<Element, (isNearViewport: boolean) => void>();
/** Notifies cards when they enter or leave the area near the viewport. */
const visibilityObserver = new IntersectionObserver(
  (entries) => {
    for (const { target, isIntersecting } of entries)
      visibilityCallbacks.get(target)?.(isIntersecting);
  },
  { rootMargin: "50%" },
);

interface CardProps {
  readonly node: NodeRow;
  readonly services: Overview["services"];
  readonly isInitialRender: boolean;
  readonly tasks: readonly TaskRow[];
  /** The node's load, or undefined if it is not known yet. */
  readonly load: LoadRow | undefined;
}
/**
 * A node's card. Because a large cluster has thousands of tasks, a card re-renders only when its
 * data changes, and draws its tasks only near the viewport.
 */
class NodeCard extends Component<CardProps, { isNear: boolean }> {
  override state: { isNear: boolean } = { isNear: this.props.isInitialRender };
  readonly #card = createRef<HTMLElement>();

  override componentDidMount(): void {
    const card = this.#card.current;
    if (card === null) return;
    visibilityCallbacks.set(card, (isNearViewport) => this.setState({ isNear: isNearViewport }));
    visibilityObserver.observe(card);
  }
  override componentWillUnmount(): void {
    if (this.#card.current !== null) visibilityObserver.unobserve(this.#card.current);
  }
  override shouldComponentUpdate(
    next: CardProps,
    { isNear: isNearViewport }: { isNear: boolean },
  ): boolean {
    const { node, load, tasks, services } = this.props;
    return (
      isNearViewport !== this.state.isNear ||
      next.node !== node ||
      next.load !== load ||
      next.tasks !== tasks ||
      next.services !== services
    );
  }
  override render(
    { node, load, tasks, services }: CardProps,
    { isNear: isNearViewport }: { isNear: boolean },
  ): ComponentChild {
    const isHealthy = node.state === "ready" && node.isReachable;
    const classes = `node ${isHealthy ? "" : "down"} ${node.availability}`;
    return h("section", { class: classes, ref: this.#card }, [
      h("h2", null, [
        h("a", { class: "node-name", href: `#/nodes/${node.id}` }, node.name),
        node.role === "manager" &&
          h("span", { class: "badge" }, node.isLeader ? "leader" : "manager"),
        node.availability !== "active" && h("span", { class: "badge warn" }, node.availability),
        !isHealthy &&
          h("span", { class: "badge bad" }, node.state === "ready" ? "unreachable" : node.state),
      ]),
      h(
        "p",
        { class: "unseen" },
        tasks.length === 0
          ? "no tasks"
          : `${plural(tasks.length, "task")}: ${formatCountsByService(services, tasks)}`,
      ),
      isNearViewport && tasks.length > 0 && h(TaskGrid, { tasks, services }),
      isNearViewport &&
        isHealthy &&
        h("footer", null, [
          usageBar("CPU", load?.cpu, formatCpus(node.nanoCpus)),
          usageBar("Memory", load?.memory, gibibytes(node.memoryBytes)),
          tasks.some(({ nanoCpus, memoryBytes }) => nanoCpus + memoryBytes > 0) && [
            h("span", null, "Reserved"),
            h("span", null, formatReservations(tasks)),
          ],
        ]),
    ]);
  }
}

/** Renders a bar for a node's total usage of a resource. */
function usageBar(label: string, fraction: number | undefined, capacity: string): ComponentChild {
  const text = fraction === undefined ? "unknown" : `${percent(fraction)} of ${capacity}`;
  return [h("span", null, label), (label === "CPU" ? cpuMeter : meter)(fraction ?? 0, text)];
}

/** The picture of the cluster: nodes with their tasks, each in the colour of its service. */
import { Component, type ComponentChild, createRef, h } from "preact";
import type { LoadRow, NodeRow, Overview, TaskRow } from "./overview.ts";
import { Squares } from "./squares.ts";
import { type ClusterState, nowhere } from "./state.ts";
import { byServiceText, counts, gibibytes, hueOf, inOrder, percent, plural } from "./words.ts";

/** Services with waiting tasks that are shown. */
const waitingMax = 20;
/** From here on a node's bar warns. */
const nearlyFull = 0.9;
/** Cards of the first picture; the others follow once it is on the screen. */
const drawnFirst = 40;

interface ClusterProps {
  readonly state: ClusterState;
  readonly overview: Overview;
}
export class ClusterView extends Component<ClusterProps, { isWhole: boolean }> {
  override state: { isWhole: boolean } = { isWhole: false };

  override componentDidMount(): void {
    requestAnimationFrame(() => setTimeout(() => this.setState({ isWhole: true })));
  }
  override render(
    { state, overview }: ClusterProps,
    { isWhole }: { isWhole: boolean },
  ): ComponentChild {
    const { services } = overview;
    const waiting = state.byNode.get(nowhere) ?? [];
    return h("div", { class: "cluster" }, [
      h(
        "ul",
        { class: "legend", key: "legend", "aria-label": "Services" },
        legend(state, overview),
      ),
      Object.keys(services).length === 0 &&
        h("p", { class: "empty", key: "empty" }, [
          "No service runs here yet. ",
          h("a", { href: "#/services/new" }, "Create one"),
          " or ",
          h("a", { href: "#/services/stack" }, "deploy a stack file"),
          ".",
        ]),
      waiting.length > 0 && waitingPart(waiting, services),
      h(
        "div",
        { class: "nodes", key: "nodes" },
        inPlace(overview.nodes)
          .slice(0, isWhole ? undefined : drawnFirst)
          .map((node) =>
            h(NodeCard, {
              key: node.id,
              node,
              services,
              isFirst: !isWhole,
              load: overview.loads[node.id],
              tasks: state.byNode.get(node.id) ?? none,
            }),
          ),
      ),
    ]);
  }
}

const places = new WeakMap<Overview["nodes"], readonly NodeRow[]>();
/** Managers, then workers; sorted once for each change of a node. */
function inPlace(nodes: Overview["nodes"]): readonly NodeRow[] {
  let found = places.get(nodes);
  if (found === undefined) {
    found = Object.values(nodes).sort((a, b) => inOrder(a.role, b.role) || inOrder(a.name, b.name));
    places.set(nodes, found);
  }
  return found;
}

/** Tasks that no node has yet, by service, with the first reason of each. */
function waitingPart(tasks: readonly TaskRow[], services: Overview["services"]): ComponentChild {
  const first = new Map(tasks.map((task) => [task.serviceId, task]));
  const counted = (id: string) => tasks.filter(({ serviceId }) => serviceId === id).length;
  return h("section", { class: "node waits", key: "waiting" }, [
    h("h2", null, `${plural(tasks.length, "task")} without a node`),
    h(
      "ul",
      null,
      [...first.values()]
        .slice(0, waitingMax)
        .map(({ serviceId, error }) =>
          h("li", { key: serviceId }, [
            h("a", { href: `#/services/${serviceId}` }, [
              h("i", { class: "task waiting", style: `--hue:${hueOf(serviceId)}` }),
              services[serviceId]?.name ?? "a removed service",
            ]),
            h(
              "span",
              { class: "why" },
              `${plural(counted(serviceId), "task")}: ${error || "about to get a node"}`,
            ),
          ]),
        ),
    ),
  ]);
}
const none: readonly TaskRow[] = [];

function legend(state: ClusterState, overview: Overview): ComponentChild[] {
  return Object.values(overview.services)
    .sort((a, b) => inOrder(a.name, b.name))
    .map((service) => {
      const { running, wanted } = counts(service, state.byService.get(service.id) ?? []);
      return h(
        "li",
        { key: service.id },
        h("a", { href: `#/services/${service.id}`, class: running < wanted ? "short" : "" }, [
          h("i", { class: "task", style: `--hue:${hueOf(service.id)}` }),
          h("span", null, service.name),
          h("b", null, `${running}/${wanted}`),
        ]),
      );
    });
}

const onSight = new WeakMap<Element, (isNear: boolean) => void>();
/** Tells cards that come near the screen, and those that leave it. */
const sight = new IntersectionObserver(
  (entries) => {
    for (const { target, isIntersecting } of entries) onSight.get(target)?.(isIntersecting);
  },
  { rootMargin: "50%" },
);

interface CardProps {
  readonly node: NodeRow;
  readonly services: Overview["services"];
  readonly isFirst: boolean;
  readonly tasks: readonly TaskRow[];
  /** Undefined until it is known. */
  readonly load: LoadRow | undefined;
}
/** Drawn again only when something in it has changed, and with its tasks only near the screen: a large cluster has thousands. */
class NodeCard extends Component<CardProps, { isNear: boolean }> {
  override state: { isNear: boolean } = { isNear: this.props.isFirst };
  readonly #card = createRef<HTMLElement>();

  override componentDidMount(): void {
    const card = this.#card.current;
    if (card === null) return;
    onSight.set(card, (isNear) => this.setState({ isNear }));
    sight.observe(card);
  }
  override componentWillUnmount(): void {
    if (this.#card.current !== null) sight.unobserve(this.#card.current);
  }
  override shouldComponentUpdate(next: CardProps, { isNear }: { isNear: boolean }): boolean {
    const { node, load, tasks, services } = this.props;
    return (
      isNear !== this.state.isNear ||
      next.node !== node ||
      next.load !== load ||
      next.tasks !== tasks ||
      next.services !== services
    );
  }
  override render(
    { node, load, tasks, services }: CardProps,
    { isNear }: { isNear: boolean },
  ): ComponentChild {
    const isWell = node.state === "ready" && node.isReachable;
    const classes = `node ${isWell ? "" : "down"} ${node.availability}`;
    return h("section", { class: classes, ref: this.#card }, [
      h("h2", null, [
        h("a", { class: "node-name", href: `#/nodes/${node.id}` }, node.name),
        node.role === "manager" &&
          h("span", { class: "badge" }, node.isLeader ? "leader" : "manager"),
        node.availability !== "active" && h("span", { class: "badge warn" }, node.availability),
        !isWell &&
          h("span", { class: "badge bad" }, node.state === "ready" ? "unreachable" : node.state),
      ]),
      h(
        "p",
        { class: "unseen" },
        tasks.length === 0
          ? "no tasks"
          : `${plural(tasks.length, "task")}: ${byServiceText(services, tasks)}`,
      ),
      isNear && tasks.length > 0 && h(Squares, { tasks, services }),
      isNear &&
        node.state === "ready" &&
        h("footer", null, [
          bar("CPU", load?.cpu, `${reservedCpus(tasks)} of ${node.nanoCpus / 1e9} reserved`),
          bar(
            "memory",
            load?.memory,
            `${gibibytes(sum(tasks, "memoryBytes"))} of ${gibibytes(node.memoryBytes)} reserved`,
          ),
        ]),
    ]);
  }
}

function sum(tasks: readonly TaskRow[], field: "nanoCpus" | "memoryBytes"): number {
  return tasks.reduce((total, task) => total + task[field], 0);
}

export function reservedCpus(tasks: readonly TaskRow[]): string {
  return String(Math.round(sum(tasks, "nanoCpus") / 1e8) / 10);
}

/** A bar of how much of a node is in use, whoever uses it; `reserved` is told on demand. */
function bar(what: string, share: number | undefined, reserved: string): ComponentChild {
  const used = share === undefined ? "use not known yet" : `${percent(share)} in use`;
  const title = `${what}: ${used}, ${reserved}`;
  return h("span", { class: "use", title, role: "img", "aria-label": title }, [
    what,
    h(
      "span",
      { class: share !== undefined && share > nearlyFull ? "bar full" : "bar" },
      h("i", { style: `width:${percent(share ?? 0)}` }),
    ),
  ]);
}

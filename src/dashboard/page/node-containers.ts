/** The containers of a node, with their logs, a shell, and the buttons that change them. */
import { type ComponentChild, h } from "preact";
import type { ContainerChange, NodeContainerJson } from "../../model/node-inventory.ts";
import type { Proposal, Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { compareNames, withoutDigest } from "./format.ts";
import { loader } from "./loader.ts";
import { LogFollower } from "./log-follower.ts";
import type { NodeRow, Overview } from "./overview.ts";
import { Shell } from "./shell-view.ts";
import { SearchableTable } from "./table.ts";

const reloadIntervalMs = 5_000;
const rowsMax = 200;
const changeLabels = { start: "Start", stop: "Stop", remove: "Remove" } as const;

interface Props {
  readonly node: NodeRow;
  /** `logs` or `shell` selects a container by its ID. */
  readonly query: URLSearchParams;
  readonly overview: Overview;
  readonly propose: Propose;
}

export function containersSection(props: Props): ComponentChild {
  const { node, query } = props;
  const id = query.get("logs") ?? query.get("shell");
  return loader("containers", {
    load: () => apiRequest<NodeContainerJson[]>("GET", getListPath(node)),
    intervalMs: reloadIntervalMs,
    render: (containers) =>
      id === null
        ? containerTable(containers, props)
        : containerView(
            id,
            containers.find(({ ID }) => ID === id),
            props,
          ),
  });
}

function getListPath(node: NodeRow): string {
  return `/shoal/v1/nodes/${node.id}/containers`;
}

function containerTable(containers: readonly NodeContainerJson[], props: Props): ComponentChild {
  const rank = ({ State }: NodeContainerJson) => Number(State === "exited");
  const rows = containers
    .toSorted((a, b) => rank(a) - rank(b) || compareNames(a.Name, b.Name))
    .map((container) => {
      const { ID, Name, Image, Kind, State, Status, ServiceID } = container;
      const service = props.overview.services[ServiceID];
      return {
        key: ID,
        keywords: [ID, Name, Image],
        facets: { Kind, State },
        cells: [
          h("span", { title: Name }, formatName(container)),
          service ? h("a", { href: `#/services/${service.id}` }, `task of ${service.name}`) : Kind,
          withoutDigest(Image).replace(/^sha256:(\w{12}).*/, "$1"),
          Status,
          containerActions(container, props),
        ],
      };
    });
  const emptyText =
    "This node has no containers. Deploy a stack with `shoal stack deploy`, or use `docker run` on the node.";
  return h(SearchableTable, {
    headers: ["Name", "Kind", "Image", "Status", "Actions"],
    rows,
    rowsMax,
    emptyText,
  });
}

/** Shortens the IDs in the name of a task's container, as the log lines do. */
function formatName({ Name, Kind }: NodeContainerJson): string {
  return Kind === "task" ? Name.replace(/(\.[0-9a-z]{4})[0-9a-z]{21}/g, "$1") : Name;
}

/** The output stays on the page after its container has been removed. */
function containerView(
  id: string,
  container: NodeContainerJson | undefined,
  props: Props,
): ComponentChild {
  const path = `${getListPath(props.node)}/${encodeURIComponent(id)}`;
  const name = container ? formatName(container) : "a removed container";
  const showsLogs = props.query.has("logs");
  return [
    h("h2", null, `${showsLogs ? "Logs of" : "Shell in"} ${name}`),
    h(
      "p",
      { class: "container-actions" },
      container && [h("span", null, container.Status), containerActions(container, props)],
    ),
    showsLogs
      ? h(LogFollower, { key: id, path, name, isRunning: container?.State === "running" })
      : h(Shell, { key: id, containerPath: path }),
  ];
}

function containerActions(container: NodeContainerJson, { node, propose }: Props): ComponentChild {
  const { ID, Name, Kind, State, Changes } = container;
  const link = (text: string) => {
    const href = `#/nodes/${node.id}/containers?${text.toLowerCase()}=${ID}`;
    return h("a", { href, "aria-label": `${text} of ${Name}` }, text);
  };
  const button = (change: ContainerChange) => {
    const onClick = () => propose(proposeChange(node, container, change));
    return h(
      "button",
      { "aria-label": `${changeLabels[change]} ${Name}`, onClick },
      changeLabels[change],
    );
  };
  // Users expect to control their own containers, so the dialog explains a refusal.
  const offered = (Object.keys(Changes) as ContainerChange[]).filter(
    (change) => Kind === "standalone" || Changes[change] === "",
  );
  return h("span", { class: "container-actions" }, [
    link("Logs"),
    State === "running" && link("Shell"),
    offered.map(button),
  ]);
}

function proposeChange(
  node: NodeRow,
  container: NodeContainerJson,
  change: ContainerChange,
): Proposal {
  const path = `${getListPath(node)}/${container.ID}`;
  const [method, url] = change === "remove" ? ["DELETE", path] : ["POST", `${path}/${change}`];
  return {
    title: `${changeLabels[change]} ${formatName(container)} on ${node.name}`,
    async prepare() {
      const refusal = container.Changes[change];
      if (refusal) throw new Error(`Cannot ${change} this container: ${refusal}.`);
      return {
        preview: listConsequences(container, change).map((text) => h("p", null, text)),
        action: changeLabels[change],
        isDangerous: change !== "start",
        run: async () => (await apiRequest<{ Warnings: string[] } | null>(method, url))?.Warnings,
      };
    },
  };
}

function listConsequences(
  { Kind, AutoRemove }: NodeContainerJson,
  change: ContainerChange,
): readonly string[] {
  if (change === "start")
    return ["The container runs its command with its existing files and volumes."];
  if (change === "remove") {
    return [
      "The container is deleted, with the files that it wrote outside volumes. Its volumes are kept.",
      Kind === "task"
        ? "The task has already ended, so its service is not affected. Its log remains only in the log archive."
        : "Its log is deleted too.",
    ];
  }
  const stop =
    "The container receives its stop signal, and is killed if it still runs after its grace period.";
  if (Kind === "task") {
    return [
      stop,
      "The swarm replaces the task with a new container if the service's restart policy allows it. Named volumes are kept, but the replacement starts without any other files that this container wrote. To stop the service, scale it to 0.",
    ];
  }
  return [
    stop,
    AutoRemove
      ? "It was created with --rm, so it is then deleted, with its log and the files that it wrote outside volumes. Its volumes are kept."
      : "Its files and volumes are kept, and you can start it again.",
  ];
}

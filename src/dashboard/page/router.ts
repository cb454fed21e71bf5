/** Selects the view for the path in the URL's fragment. */

import { type ComponentChild, h } from "preact";
import { accessView } from "./access-view.ts";
import type { OpenAlerts } from "./alerts.ts";
import { alertsView } from "./alerts-view.ts";
import { ApplicationsView } from "./applications-view.ts";
import { ClusterView } from "./cluster-view.ts";
import type { Propose } from "./dialog.ts";
import { emptyState } from "./empty-state.ts";
import { eventsView } from "./events-view.ts";
import { hasRole } from "./identity.ts";
import { networksView, nodesView, servicesView } from "./lists.ts";
import { logsView } from "./logs-view.ts";
import { NewService } from "./new-service.ts";
import { NodeView } from "./node-view.ts";
import type { Overview } from "./overview.ts";
import { routesView } from "./routes-view.ts";
import { ServiceView } from "./service-view.ts";
import { StackForm } from "./stack-form.ts";
import { StackView } from "./stack-view.ts";
import type { ClusterState } from "./state.ts";
import { storageView } from "./storage-view.ts";
import { VolumeView } from "./volume-view.ts";

export interface RoutedView {
  /** The title of the browser tab. */
  readonly title: string;
  readonly content: ComponentChild;
}

export function route(
  url: string,
  cluster: ClusterState,
  overview: Overview,
  alerts: OpenAlerts,
  propose: Propose,
): RoutedView {
  const [path = ""] = url.split("?");
  const query = new URLSearchParams(url.slice(path.length));
  const [, view = "", id = "", section = "", taskId = ""] = path.split("/").map(decodeSegment);
  const common = { key: id, section, query, overview, propose };
  const isStackForm = view === "deploy" || path === "/services/stack";
  if (isStackForm || path === "/services/new") {
    if (!hasRole("deployer")) return notice("Creating services requires the role deployer.");
    return isStackForm
      ? { title: "Deploy a stack", content: h(StackForm, { name: null, text: "", propose }) }
      : { title: "New service", content: h(NewService, { overview, propose }) };
  }
  if (view === "stacks" && id !== "") {
    return { title: id, content: h(StackView, { ...common, name: id, cluster }) };
  }
  if (view === "services" && id !== "") {
    const service = Object.hasOwn(overview.services, id) ? overview.services[id] : undefined;
    if (service === undefined)
      return notice("This service does not exist. List the services with `shoal service ls`.");
    const tasks = cluster.byService.get(id) ?? noTasks;
    const props = { ...common, key: `${id}/${taskId}`, service, tasks, taskId };
    return { title: service.name, content: h(ServiceView, props) };
  }
  if (view === "nodes" && !["", "disks", "paths"].includes(id)) {
    const node = Object.hasOwn(overview.nodes, id) ? overview.nodes[id] : undefined;
    if (node === undefined)
      return notice("This node does not exist. List the nodes with `shoal node ls`.");
    const tasks = cluster.byNode.get(id) ?? noTasks;
    return { title: node.name, content: h(NodeView, { ...common, node, tasks }) };
  }
  if (view === "storage" && id !== "") {
    const row = Object.values(overview.volumes).find(({ name }) => name === id);
    if (row === undefined)
      return notice("This managed volume does not exist. List the volumes with `shoal volume ls`.");
    return { title: id, content: h(VolumeView, { ...common, row }) };
  }
  if (view === "logs") {
    if (!hasRole("operator")) return notice("Reading logs requires the role operator.");
    return { title: "Logs", content: h("div", { key: view }, logsView(query, overview, propose)) };
  }
  const pages: Readonly<Record<string, () => ComponentChild>> = {
    Alerts: () => alertsView(id, overview, propose),
    Cluster: () => h(ClusterView, { state: cluster, overview, alerts }),
    Services: () => servicesView(overview),
    Routes: () => routesView(overview),
    Nodes: () => nodesView(cluster, overview, id),
    Networks: () => networksView(overview),
    Storage: () => storageView(cluster, overview),
    Events: () => eventsView(overview),
    Access: () => accessView(id, query, propose),
  };
  const page = Object.entries(pages).find(([name]) => name.toLowerCase() === view);
  if (page === undefined)
    return { title: "Applications", content: h(ApplicationsView, { overview, alerts }) };
  const [title, render] = page;
  return { title, content: h("div", { key: title }, [h("h1", null, title), render()]) };
}

/** The list keeps its identity, so that a service without tasks is not loaded again on each render. */
const noTasks = [] as const;

function notice(text: string): RoutedView {
  const title = "Not available";
  return { title, content: [h("h1", null, title), emptyState(text)] };
}

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

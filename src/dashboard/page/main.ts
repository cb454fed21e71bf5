/**
 * The page's entry point. It signs in, subscribes to cluster updates, and renders the view that the
 * URL selects.
 */
/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/// <reference lib="dom.asynciterable" />
import { Component, type ComponentChild, h, render } from "preact";
import { ClusterView } from "./cluster-view.ts";
import { Dialog, type Proposal } from "./dialog.ts";
import { countRunning, plural } from "./format.ts";
import { getIdentity, hasRole } from "./identity.ts";
import { Events, networksView, nodesView, servicesView, storageView } from "./lists.ts";
import { NewService } from "./new-service.ts";
import { NodeView } from "./node-view.ts";
import { ServiceView } from "./service-view.ts";
import { onSessionChange, signIn, signOut } from "./session.ts";
import { StackForm } from "./stack-form.ts";
import { ClusterState } from "./state.ts";
import { type Connection, subscribe } from "./stream.ts";

const tabs = [
  ["#/", "Cluster"],
  ["#/services", "Services"],
  ["#/nodes", "Nodes"],
  ["#/networks", "Networks"],
  ["#/storage", "Storage"],
  ["#/events", "Events"],
] as const;

interface State {
  path: string;
  connection: Connection;
  errorText: string;
  proposal: Proposal | null;
  /** A counter that is incremented on every cluster change to trigger a render. */
  version: number;
}

class Page extends Component<object, State> {
  override state: State = {
    path: currentPath(),
    connection: "connecting",
    errorText: "",
    proposal: null,
    version: 0,
  };
  readonly #cluster = new ClusterState();

  override componentDidMount(): void {
    addEventListener("hashchange", () => {
      // Reload if a sign-in link was opened in this tab.
      if (!/^#?(\/|$)/.test(location.hash)) location.reload();
      else this.setState({ path: currentPath() });
    });
    onSessionChange(() => location.reload());
    void subscribe(
      (message) => {
        this.#cluster.apply(message);
        const errorText = message.kind === "trouble" ? message.message : "";
        this.setState(({ version }) => ({ version: version + 1, errorText }));
      },
      (connection) => this.setState({ connection }),
    );
  }

  override render(_: object, { connection, errorText, proposal, path }: State): ComponentChild {
    if (connection === "signed-out") return signedOutView();
    const { overview } = this.#cluster;
    const identity = getIdentity();
    return [
      h("header", null, [
        h("a", { href: "#/", class: "logo" }, "Shoal"),
        h(
          "nav",
          { "aria-label": "Views" },
          tabs.map(([href, text]) =>
            h("a", { href, "aria-current": isActiveTab(href, path) ? "page" : undefined }, text),
          ),
        ),
        h("p", { class: "summary" }, this.#summary()),
        identity !== null && h("span", { class: "chip" }, `${identity.Name} (${identity.Role})`),
        h("button", { class: "sign-out", onClick: () => this.#signOut() }, "Sign out"),
      ]),
      connection === "lost" &&
        h(
          "p",
          { class: "banner", role: "alert" },
          "This manager is not responding. The dashboard will switch to another manager as soon as one is reachable.",
        ),
      errorText !== "" && h("p", { class: "banner", role: "alert" }, errorText),
      h(
        "main",
        null,
        overview === null
          ? errorText === ""
            ? h("p", { class: "empty" }, "Loading cluster state…")
            : null
          : this.#view(),
      ),
      proposal !== null && h(Dialog, { proposal, close: () => this.setState({ proposal: null }) }),
    ];
  }

  #signOut(): void {
    signOut().then(
      () => location.reload(),
      (error: Error) => this.setState({ errorText: `Signing out failed: ${error.message}` }),
    );
  }

  #summary(): string {
    const { overview } = this.#cluster;
    if (overview === null) return "";
    const nodes = Object.values(overview.nodes);
    const ready = nodes.filter(({ state }) => state === "ready").length;
    let [tasks, runningTasks] = [0, 0];
    for (const list of this.#cluster.byService.values()) {
      tasks += list.length;
      runningTasks += countRunning(list);
    }
    return `${ready}/${plural(nodes.length, "node")} · ${runningTasks}/${plural(tasks, "task")}`;
  }

  #view(): ComponentChild {
    const cluster = this.#cluster;
    const { overview } = cluster;
    if (overview === null) return null;
    const propose = (proposal: Proposal) => this.setState({ proposal });
    const [, view = "", id = ""] = this.state.path.split("/");
    if (view === "services" && (id === "stack" || id === "new") && !hasRole("deployer")) {
      return h("p", { class: "empty" }, "Creating services requires the role deployer.");
    }
    if (view === "services" && id === "stack") return h(StackForm, { propose });
    if (view === "services" && id === "new") return h(NewService, { overview, propose });
    if (view === "services" && id !== "") {
      const service = overview.services[id];
      if (service === undefined)
        return h("p", { class: "empty" }, "This service no longer exists.");
      return h(ServiceView, {
        key: id,
        service,
        overview,
        propose,
        tasks: cluster.byService.get(id) ?? [],
      });
    }
    if (view === "services") {
      return servicesView(cluster, overview, (id) => {
        location.hash = `#/services/${id}`;
      });
    }
    if (view === "nodes" && id !== "") {
      const node = overview.nodes[id];
      if (node === undefined) return h("p", { class: "empty" }, "This node was removed.");
      return h(NodeView, { key: id, node, overview, propose, tasks: cluster.byNode.get(id) ?? [] });
    }
    if (view === "nodes") return nodesView(cluster, overview);
    if (view === "networks") return networksView(overview);
    if (view === "storage") return storageView(cluster, overview);
    if (view === "events") return h(Events, null);
    return h(ClusterView, { state: cluster, overview });
  }
}

function signedOutView(): ComponentChild {
  return h("main", { class: "signed-out" }, [
    h("h1", null, "Not signed in"),
    h("p", null, [
      "Run ",
      h("code", null, "shoal dashboard"),
      " on a manager and open the link that it prints. Each link can be used once and expires after ten minutes.",
    ]),
  ]);
}

function currentPath(): string {
  return location.hash.startsWith("#/") ? location.hash.slice(1) : "/";
}
function isActiveTab(href: string, path: string): boolean {
  return href === "#/" ? path === "/" : path.startsWith(href.slice(1));
}

/**
 * A sign-in link has the form `#TOKEN`, optionally followed by the view to open, as in
 * `#TOKEN/services`.
 */
const [token = "", ...rest] = location.hash.replace(/^#/, "").split("/");
if (token !== "") {
  await signIn(token);
  history.replaceState(null, "", `#/${rest.join("/")}`);
}
render(h(Page, null), document.body);

/** The page: signs in, follows the cluster, and shows the view that the address names. */
/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/// <reference lib="dom.asynciterable" />
import { Component, type ComponentChild, h, render } from "preact";
import { ClusterView } from "./cluster-view.ts";
import { Dialog, type Proposal } from "./dialog.ts";
import { Events, networksView, nodesView, servicesView, storageView } from "./lists.ts";
import { NewService } from "./new-service.ts";
import { NodeView } from "./node-view.ts";
import { ServiceView } from "./service-view.ts";
import { onSessionChange, signIn, signOut } from "./session.ts";
import { StackForm } from "./stack-form.ts";
import { ClusterState } from "./state.ts";
import { type Connection, follow } from "./stream.ts";
import { plural, running } from "./words.ts";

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
  trouble: string;
  proposal: Proposal | null;
  /** Counts changes of the cluster: each draws the page again. */
  version: number;
}

class Page extends Component<object, State> {
  override state: State = {
    path: pathOf(),
    connection: "connecting",
    trouble: "",
    proposal: null,
    version: 0,
  };
  readonly #cluster = new ClusterState();

  override componentDidMount(): void {
    addEventListener("hashchange", () => {
      // A sign-in link that is opened where the page is already.
      if (!/^#?(\/|$)/.test(location.hash)) location.reload();
      else this.setState({ path: pathOf() });
    });
    onSessionChange(() => location.reload());
    void follow(
      (message) => {
        this.#cluster.apply(message);
        const trouble = message.kind === "trouble" ? message.message : "";
        this.setState(({ version }) => ({ version: version + 1, trouble }));
      },
      (connection) => this.setState({ connection }),
    );
  }

  override render(_: object, { connection, trouble, proposal, path }: State): ComponentChild {
    if (connection === "signed-out") return signedOut();
    const { overview } = this.#cluster;
    return [
      h("header", null, [
        h("a", { href: "#/", class: "logo" }, "Shoal"),
        h(
          "nav",
          { "aria-label": "Views" },
          tabs.map(([href, text]) =>
            h("a", { href, "aria-current": isOpen(href, path) ? "page" : undefined }, text),
          ),
        ),
        h("p", { class: "summary" }, this.#summary()),
        h("button", { class: "sign-out", onClick: () => this.#signOut() }, "Sign out"),
      ]),
      connection === "lost" &&
        h(
          "p",
          { class: "banner", role: "alert" },
          "This manager does not answer. The page goes on with another one as soon as it finds one.",
        ),
      trouble !== "" && h("p", { class: "banner", role: "alert" }, trouble),
      h(
        "main",
        null,
        overview === null
          ? trouble === ""
            ? h("p", { class: "empty" }, "Reading the cluster…")
            : null
          : this.#view(),
      ),
      proposal !== null && h(Dialog, { proposal, close: () => this.setState({ proposal: null }) }),
    ];
  }

  #signOut(): void {
    signOut().then(
      () => location.reload(),
      (error: Error) => this.setState({ trouble: `Signing out failed: ${error.message}` }),
    );
  }

  #summary(): string {
    const { overview } = this.#cluster;
    if (overview === null) return "";
    const nodes = Object.values(overview.nodes);
    const ready = nodes.filter(({ state }) => state === "ready").length;
    let [tasks, run] = [0, 0];
    for (const list of this.#cluster.byService.values()) {
      tasks += list.length;
      run += running(list);
    }
    return `${ready}/${plural(nodes.length, "node")} · ${run}/${plural(tasks, "task")}`;
  }

  #view(): ComponentChild {
    const cluster = this.#cluster;
    const { overview } = cluster;
    if (overview === null) return null;
    const propose = (proposal: Proposal) => this.setState({ proposal });
    const [, view = "", id = ""] = this.state.path.split("/");
    if (view === "services" && id === "stack") return h(StackForm, { propose });
    if (view === "services" && id === "new") return h(NewService, { overview, propose });
    if (view === "services" && id !== "") {
      const service = overview.services[id];
      if (service === undefined)
        return h("p", { class: "empty" }, "This service does not exist any more.");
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

function signedOut(): ComponentChild {
  return h("main", { class: "signed-out" }, [
    h("h1", null, "Not signed in"),
    h("p", null, [
      "Run ",
      h("code", null, "shoal dashboard"),
      " on a manager and open the link that it prints. A link works once, within ten minutes.",
    ]),
  ]);
}

function pathOf(): string {
  return location.hash.startsWith("#/") ? location.hash.slice(1) : "/";
}
function isOpen(href: string, path: string): boolean {
  return href === "#/" ? path === "/" : path.startsWith(href.slice(1));
}

/** A sign-in link is `#TOKEN`, with the view to open behind it: `#TOKEN/services`. */
const [token = "", ...rest] = location.hash.replace(/^#/, "").split("/");
if (token !== "") {
  await signIn(token);
  history.replaceState(null, "", `#/${rest.join("/")}`);
}
render(h(Page, null), document.body);

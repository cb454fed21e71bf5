/**
 * The page's entry point. It signs in, subscribes to cluster updates, and renders the view that the
 * URL selects.
 */
/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/// <reference lib="dom.asynciterable" />

import { Component, type ComponentChild, h, render } from "preact";
import type { FeedMessage } from "../feed.ts";
import { noAlerts, type OpenAlerts, watchAlerts } from "./alerts.ts";
import { Dialog, type Proposal } from "./dialog.ts";
import { plural } from "./format.ts";
import { describeIdentity, getIdentity } from "./identity.ts";
import { focusView, navigation, skipLink } from "./navigation.ts";
import { outageBanner } from "./outage-banner.ts";
import type { Outage, Overview } from "./overview.ts";
import { route } from "./router.ts";
import { onSessionChange, signIn, signOut } from "./session.ts";
import { SignInView } from "./sign-in-view.ts";
import { ClusterState } from "./state.ts";
import { type Connection, subscribe } from "./stream.ts";
import { ThemeSwitch, watchTheme } from "./theme.ts";
import { findUnsavedText, proposeDiscard } from "./unsaved-edits.ts";

/** The interval at which the page is rendered again, so that the ages on it advance. */
const ageRefreshIntervalMs = 5_000;

interface State {
  path: string;
  connection: Connection;
  outage: Outage | null;
  /** The last time at which the data was known to be current, or null while it is current. */
  staleSince: number | null;
  signOutError: string;
  proposal: Proposal | null;
  alerts: OpenAlerts;
}

class Page extends Component<object, State> {
  override state: State = {
    path: currentPath(),
    connection: "connecting",
    outage: null,
    staleSince: null,
    signOutError: "",
    proposal: null,
    alerts: noAlerts,
  };
  readonly #cluster = new ClusterState();
  /** The edits that were in the editor when the session ended. */
  #unsavedText: string | null = null;

  override componentDidMount(): void {
    addEventListener("hashchange", () => {
      // Reload if a sign-in link was opened in this tab.
      if (!/^#?(\/|$)/.test(location.hash)) location.reload();
      else this.#navigate(currentPath());
    });
    addEventListener("beforeunload", (event) => {
      if (findUnsavedText() !== null) event.preventDefault();
    });
    onSessionChange(() => location.reload());
    setInterval(() => this.forceUpdate(), ageRefreshIntervalMs);
    void watchAlerts(
      () => this.state.connection !== "signed-out",
      (alerts) => this.setState({ alerts }),
    );
    void subscribe(
      (message) => this.#onMessage(message),
      (connection, lastReceivedAt) => {
        if (connection !== "lost") this.setState({ connection });
        else
          this.setState(({ staleSince }) => ({
            connection,
            outage: null,
            staleSince: staleSince ?? lastReceivedAt,
          }));
      },
    );
  }

  override componentDidUpdate(_: object, { path }: State): void {
    if (path !== this.state.path) focusView(path, this.state.path);
  }

  #navigate(path: string): void {
    if (path === this.state.path) return;
    // The URL has already changed. It shows the current view until the user has decided.
    if (findUnsavedText() !== null) history.replaceState(null, "", `#${this.state.path}`);
    this.#leave(() => {
      history.replaceState(null, "", `#${path}`);
      this.setState({ path });
    });
  }

  #leave(leave: () => void): void {
    if (findUnsavedText() === null) leave();
    else this.setState({ proposal: proposeDiscard(leave) });
  }

  #onMessage(message: FeedMessage): void {
    this.#cluster.apply(message);
    if (message.kind !== "outage") {
      this.setState({ outage: null, staleSince: null });
      return;
    }
    const { outage, ageMs = 0 } = message;
    this.setState(({ staleSince }) => ({ outage, staleSince: staleSince ?? Date.now() - ageMs }));
  }

  override render(_: object, state: State): ComponentChild {
    const { connection, outage, staleSince, signOutError, proposal, path, alerts } = state;
    if (connection === "signed-out") {
      this.#unsavedText ??= findUnsavedText();
      return h(SignInView, { path, unsavedText: this.#unsavedText });
    }
    const { overview } = this.#cluster;
    const isStale = staleSince !== null;
    const view =
      overview &&
      route(path, this.#cluster, overview, alerts, (proposal) => this.setState({ proposal }));
    document.title = view === null ? "Shoal" : `${view.title} · Shoal`;
    const identity = getIdentity();
    return [
      h("header", null, [
        skipLink(path),
        h("a", { href: "#/", class: "logo" }, "Shoal"),
        navigation(path, alerts),
        h("p", { class: "summary" }, isStale ? "state unknown" : overview && summarize(overview)),
        identity !== null && h("span", { class: "chip" }, describeIdentity(identity)),
        h(ThemeSwitch, null),
        h(
          "button",
          { class: "sign-out", onClick: () => this.#leave(() => this.#signOut()) },
          "Sign out",
        ),
      ]),
      isStale && outageBanner(outage, overview === null ? null : staleSince),
      signOutError !== "" && h("p", { class: "banner", role: "alert" }, signOutError),
      h(
        "main",
        { class: isStale ? "stale" : "", tabIndex: -1, "aria-label": view?.title },
        view === null
          ? !isStale && h("p", { class: "empty" }, "Loading cluster state…")
          : // A disabled fieldset disables all forms and buttons in it.
            h("fieldset", { class: "view", disabled: isStale }, view.content),
      ),
      proposal !== null &&
        h(Dialog, {
          key: proposal.title,
          proposal,
          close: () => this.setState({ proposal: null }),
        }),
    ];
  }

  #signOut(): void {
    signOut().then(
      () => location.reload(),
      (error: Error) => this.setState({ signOutError: `Signing out failed: ${error.message}` }),
    );
  }
}

/** Returns the ready nodes, and the running tasks out of those that the services want. */
function summarize(overview: Overview): string {
  const nodes = Object.values(overview.nodes);
  const ready = nodes.filter(({ state }) => state === "ready").length;
  const sum = (field: "running" | "wanted") =>
    Object.values(overview.health).reduce((total, health) => total + health[field], 0);
  return `${ready}/${plural(nodes.length, "node")} · ${sum("running")}/${plural(sum("wanted"), "task")}`;
}

function currentPath(): string {
  return location.hash.startsWith("#/") ? location.hash.slice(1) : "/";
}

watchTheme();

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

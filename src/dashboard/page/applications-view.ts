/** The first page: what needs attention, the permanent stacks, the other services and the previews. */
import { Component, type ComponentChild, h } from "preact";
import type { OpenAlerts } from "./alerts.ts";
import { applicationCard, listKeywords, previewHeaders, previewRow } from "./application-card.ts";
import { loadTraffic, type Traffic, unknownTraffic } from "./application-traffic.ts";
import { type Application, listApplications } from "./applications.ts";
import { attentionPanels } from "./attention.ts";
import { emptyState } from "./empty-state.ts";
import { hasRole } from "./identity.ts";
import { servicesTable } from "./lists.ts";
import { loader } from "./loader.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { matchesSearch, SearchableTable, searchField } from "./table.ts";

const trafficIntervalMs = 30_000;
/** The number of cards from which the page has a search field. */
const searchedCardsMin = 7;
/** The number of rows that a table shows until the user asks for more. */
const rowsMax = 10;

interface Props {
  readonly overview: Overview;
  readonly alerts: OpenAlerts;
}
interface State {
  query: string;
}

export class ApplicationsView extends Component<Props, State> {
  override state: State = { query: "" };

  override render(): ComponentChild {
    return loader("traffic", {
      load: loadTraffic,
      initialValue: unknownTraffic,
      intervalMs: trafficIntervalMs,
      render: (traffic) => this.#renderPage(traffic),
    });
  }

  #renderPage(traffic: Traffic): ComponentChild {
    const { overview, alerts } = this.props;
    const { query } = this.state;
    const applications = listApplications(overview);
    const permanent = applications.filter(({ expiresAt }) => expiresAt === null);
    const previews = applications.filter(({ expiresAt }) => expiresAt !== null);
    const others = Object.values(overview.services).filter(({ stack }) => stack === "");
    const cards = permanent
      .filter((application) => matchesSearch(listKeywords(application).join(" "), query))
      .map((application) => applicationCard(application, overview, traffic));
    return [
      h("div", { class: "page-title" }, [
        h("h1", null, "Applications"),
        (permanent.length >= searchedCardsMin || query !== "") &&
          searchField(query, (value) => this.setState({ query: value })),
        hasRole("deployer") && h("a", { class: "button main", href: "#/deploy" }, "Deploy a stack"),
      ]),
      attentionPanels(overview, alerts, new Set(previews.map(({ name }) => name))),
      applications.length === 0 &&
        emptyState(
          "There are no stacks yet. Deploy one with `shoal stack deploy -c compose.yaml NAME`.",
        ),
      query !== "" && cards.length === 0 && emptyState("No permanent stack matches the search."),
      h("div", { class: "applications" }, cards),
      applications.length > 0 && warningList(traffic.warnings),
      others.length > 0 &&
        h("section", null, [
          h("h2", null, "Services without a stack"),
          servicesTable(others, overview, "", rowsMax),
        ]),
      previews.length > 0 && previewsSection(previews, overview, traffic),
    ];
  }
}

/** The previews that were deployed last are first. */
function previewsSection(
  previews: readonly Application[],
  overview: Overview,
  traffic: Traffic,
): ComponentChild {
  const deployedAt = ({ latest }: Application) =>
    latest === null ? 0 : Date.parse(latest.CreatedAt);
  const rows = previews
    .toSorted((a, b) => deployedAt(b) - deployedAt(a))
    .map((preview) => previewRow(preview, overview, traffic));
  const counts = new Map<string, number>();
  for (const { facets } of rows) {
    const state = facets?.["State"] ?? "";
    counts.set(state, (counts.get(state) ?? 0) + 1);
  }
  return h("section", { class: "previews" }, [
    h("h2", null, "Previews"),
    h("p", { class: "why" }, [...counts].map(([state, count]) => `${state}: ${count}`).join(", ")),
    h(SearchableTable, { headers: previewHeaders, rows, rowsMax, emptyText: "" }),
  ]);
}

/** The page that searches all logs. For a service in trouble, it also shows the next step. */
import { type ComponentChild, h } from "preact";
import type { Propose } from "./dialog.ts";
import { LogSearch } from "./log-search.ts";
import type { Overview } from "./overview.ts";
import { verdictPanel } from "./verdict-panel.ts";

export function logsView(
  query: URLSearchParams,
  overview: Overview,
  propose: Propose,
): ComponentChild {
  const service = Object.values(overview.services).find(
    ({ name }) => name === query.get("service"),
  );
  return [
    h("h1", null, [
      "Logs",
      service && [" of ", h("a", { href: `#/services/${service.id}` }, service.name)],
    ]),
    h("div", null, service && verdictPanel(service, overview, propose, { showsOutput: false })),
    h(LogSearch, { base: "#/logs", stack: "", query, overview }),
  ];
}

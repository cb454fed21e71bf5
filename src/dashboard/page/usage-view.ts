/** The usage of all tasks of a service together, with advice on its reservations and limits. */
import { type ComponentChild, h } from "preact";
import { type SizingJson, sizingApiPath } from "../../features/history/model/json.ts";
import { HistoryCharts, readHistory } from "./history-charts.ts";
import { loader } from "./loader.ts";
import type { ServicePageProps } from "./service-page.ts";
import { rangeDetails, rangeHint } from "./stack-requests.ts";

export function usageSection({ service, query, overview }: ServicePageProps): ComponentChild {
  const { name } = service;
  const renderAdvice = ({ Text, Flag, Value }: SizingJson) =>
    h("div", { class: "verdict notice sizing" }, [
      h("p", null, Text),
      h("p", null, h("code", null, `shoal service update ${Flag} ${Value} ${name}`)),
    ]);
  return [
    loader("sizing", {
      load: () => readHistory<SizingJson[]>(sizingApiPath, { service: name }),
      dependencies: [service.specVersion],
      isQuiet: true,
      render: (advice) => advice?.map(renderAdvice),
    }),
    h(HistoryCharts, { by: "service", name, query, hint: rangeHint }),
    rangeDetails({ stack: "", service: name }, query, overview),
  ];
}

/** The form of the log search. It also offers the removed stacks and services that still have logs. */
import { Component, type ComponentChild, h } from "preact";
import { type LogNames, logNamesApiPath } from "../../features/logs/model/search.ts";
import { apiRequest } from "./engine.ts";
import { compareNames } from "./format.ts";
import { field, linkWithQuery, QueryForm, selectInput } from "./forms.ts";
import type { Overview } from "./overview.ts";
import { toFieldTime } from "./time-range.ts";

const timeHint = "30m or 2026-01-31 14:00";

export type Option = readonly [value: string, text: string];

interface Props {
  /** The stack to which the page is limited, or an empty string. */
  readonly stack: string;
  readonly query: URLSearchParams;
  readonly overview: Overview;
  readonly tasks: readonly Option[];
  readonly submit: (values: Readonly<Record<string, string>>) => void;
}

export class LogFilters extends Component<Props, LogNames> {
  override state: LogNames = { Stacks: [], Services: [] };

  override componentDidMount(): void {
    apiRequest<LogNames>("GET", linkWithQuery(logNamesApiPath, { stack: this.props.stack })).then(
      (names) => this.setState(names),
      // The search asks the same nodes, and reports the failure.
      () => {},
    );
  }

  override render(
    { stack, query, overview, tasks, submit }: Props,
    archived: LogNames,
  ): ComponentChild {
    const get = (name: string) => query.get(name) ?? "";
    const services = Object.values(overview.services).filter(
      (service) => stack === "" || service.stack === stack,
    );
    const select = (label: string, name: string, options: readonly Option[]) =>
      field(label, selectInput(name, listOptions(options, get(name)), get(name)));
    const time = (label: string, name: string) =>
      field(
        label,
        h("input", {
          name,
          placeholder: timeHint,
          title: timeHint,
          defaultValue: toFieldTime(get(name)),
        }),
      );
    const check = (label: string, name: string) =>
      h("label", { class: "check" }, [
        h("input", { type: "checkbox", name, value: "1", defaultChecked: get(name) === "1" }),
        label,
      ]);
    return h(QueryForm, { query: String(query), submit }, [
      field(
        "Pattern",
        h("input", {
          name: "grep",
          type: "search",
          placeholder: "error|timeout",
          defaultValue: get("grep"),
        }),
      ),
      stack === "" &&
        select(
          "Stack",
          "stack",
          toOptions(
            services.map((service) => service.stack),
            archived.Stacks,
          ),
        ),
      select(
        "Service",
        "service",
        toOptions(
          services.map(({ name }) => name),
          archived.Services,
        ),
      ),
      select("Task", "task", tasks),
      time("Since", "since"),
      time("Until", "until"),
      h("span", { class: "actions" }, [
        check("Ignore case", "ignore-case"),
        check("Follow", "follow"),
        h("button", { class: "main" }, "Search"),
      ]),
    ]);
  }
}

function toOptions(existing: readonly string[], archived: readonly string[]): readonly Option[] {
  const names = new Set(existing);
  return [...names, ...archived].map((name) => [
    name,
    names.has(name) ? name : `${name} (removed)`,
  ]);
}

/** Includes the selected value, which may be a service or a task that has been removed. */
function listOptions(options: readonly Option[], selected: string): readonly Option[] {
  const unique = new Map([[selected, selected], ...options]);
  unique.delete("");
  return [["", "all"], ...[...unique].sort(([, a], [, b]) => compareNames(a, b))];
}

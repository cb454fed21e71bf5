/** Searches the logs of the swarm, a stack or a service. The search is in the URL. */
import { Component, type ComponentChild, createRef, h } from "preact";
import type { LogSearchParameters } from "../../features/logs/model/search.ts";
import { requireSuccess } from "./engine.ts";
import {
  compareNames,
  errorText,
  formatLogTime,
  formatTaskName,
  plural,
  shortId,
} from "./format.ts";
import { field, linkWithQuery, QueryForm, selectInput } from "./forms.ts";
import { type FoundLine, findEarlierPageEnd, keptLinesMax, LogResults } from "./log-records.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { request } from "./session.ts";
import { toFieldTime, toUnixSeconds, toUrlTime } from "./time-range.ts";

const renderIntervalMs = 250;
const taskOptionsMax = 200;
const timeHint = "30m or 2026-01-31 14:00";

type Option = readonly [value: string, text: string];

interface Props {
  /** The link to this page, without a query. */
  readonly base: string;
  /** The stack to which the page is limited, or an empty string. */
  readonly stack: string;
  readonly query: URLSearchParams;
  readonly overview: Overview;
}
interface State {
  isSearching: boolean;
  error: string;
}

export class LogSearch extends Component<Props, State> {
  override state: State = { isSearching: true, error: "" };
  readonly #element = createRef<HTMLDivElement>();
  #results = new LogResults();
  #search = new AbortController();
  #renderTimer: ReturnType<typeof setTimeout> | undefined;

  override componentDidMount(): void {
    void this.#start();
  }
  override componentDidUpdate({ query }: Props): void {
    if (String(query) !== String(this.props.query)) void this.#start();
  }
  override componentWillUnmount(): void {
    this.#search.abort();
    clearTimeout(this.#renderTimer);
  }

  async #start(): Promise<void> {
    this.#search.abort();
    this.#search = new AbortController();
    this.#results = new LogResults();
    const { signal } = this.#search;
    this.setState({ isSearching: true, error: "" });
    const error = await this.#read(this.#results, signal).then(() => "", errorText);
    if (!signal.aborted) this.#show({ isSearching: false, error });
  }

  async #read(results: LogResults, signal: AbortSignal): Promise<void> {
    const path = linkWithQuery("/api/shoal/v1/logs", toParameters(this.props));
    const reader = (await requireSuccess(await request(path, { signal }))).body?.getReader();
    const read = () => reader?.read().catch(() => undefined);
    for (let chunk = await read(); chunk?.done === false; chunk = await read()) {
      results.push(chunk.value);
      // Thousands of lines can arrive per second.
      this.#renderTimer ??= setTimeout(() => this.#show({}), renderIntervalMs);
    }
    if (!results.isComplete) {
      throw new Error("The connection ended early, so lines may be missing. Search again.");
    }
  }

  /** Renders the results, and keeps the last line in view unless the user has scrolled up. */
  #show(state: Partial<State>): void {
    clearTimeout(this.#renderTimer);
    this.#renderTimer = undefined;
    const element = this.#element.current;
    const isAtEnd =
      !element || element.scrollHeight - element.scrollTop - element.clientHeight < 40;
    this.setState(state, () => isAtEnd && element?.scrollTo(0, element.scrollHeight));
  }

  #submit(values: Readonly<Record<string, string>>): void {
    const times = { since: toUrlTime(values["since"]), until: toUrlTime(values["until"]) };
    const link = linkWithQuery(this.props.base, { ...values, ...times });
    if (link === location.hash) void this.#start();
    else location.hash = link;
  }

  #renderForm(): ComponentChild {
    const { stack, query, overview } = this.props;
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
    const toOptions = (names: readonly string[]) => names.map((name) => [name, name] as const);
    return h(QueryForm, { query: String(query), submit: (values) => this.#submit(values) }, [
      field(
        "Pattern",
        h("input", {
          name: "grep",
          type: "search",
          placeholder: "error|timeout",
          defaultValue: get("grep"),
        }),
      ),
      stack === "" && select("Stack", "stack", toOptions(services.map((service) => service.stack))),
      select("Service", "service", toOptions(services.map(({ name }) => name))),
      select("Task", "task", this.#listTasks()),
      time("Since", "since"),
      time("Until", "until"),
      h("span", { class: "actions" }, [
        check("Ignore case", "ignore-case"),
        check("Follow", "follow"),
        h("button", { class: "main" }, "Search"),
      ]),
    ]);
  }

  /** Returns the tasks of the lines that were found, which include removed tasks. */
  #listTasks(): readonly Option[] {
    const names = new Map(this.#results.lines.map((line) => [line.TaskID, formatSource(line)]));
    return [...names].slice(-taskOptionsMax);
  }

  #renderStatus(): ComponentChild {
    const { base, query } = this.props;
    const { lines, receivedLines } = this.#results;
    const activity = query.get("follow") === "1" ? "Following. " : "Searching… ";
    const hasEarlier = receivedLines >= keptLinesMax || receivedLines > lines.length;
    const until = findEarlierPageEnd(lines);
    return h("p", { class: "why" }, [
      this.state.isSearching && activity,
      `${hasEarlier ? "The newest " : ""}${plural(lines.length, "line")}. `,
      hasEarlier &&
        until &&
        h(
          "a",
          { href: linkWithQuery(base, { ...Object.fromEntries(query), follow: "", until }) },
          "Show earlier lines",
        ),
    ]);
  }

  override render(_: Props, { isSearching, error }: State): ComponentChild {
    const { lines, warnings } = this.#results;
    const renderLine = (line: FoundLine) =>
      h("div", { key: line.key, class: line.Stream }, [
        h("time", { title: line.Time }, formatLogTime(line.Time)),
        h("b", null, ` ${formatSource(line)} `),
        h("span", null, line.Text),
      ]);
    const isEmpty = lines.length === 0 && !isSearching && error === "";
    return [
      this.#renderForm(),
      error !== "" && h("p", { class: "error", role: "alert" }, error),
      warningList([...warnings]),
      this.#renderStatus(),
      h(
        "div",
        { class: "logs", tabIndex: 0, ref: this.#element, role: "log", "aria-label": "Logs" },
        isEmpty ? h("div", null, "No lines match this search.") : lines.map(renderLine),
      ),
    ];
  }
}

/** Includes the selected value, which may be a service or a task that has been removed. */
function listOptions(options: readonly Option[], selected: string): readonly Option[] {
  const unique = new Map([[selected, selected], ...options]);
  unique.delete("");
  return [["", "all"], ...[...unique].sort(([, a], [, b]) => compareNames(a, b))];
}

function toParameters({ stack, query }: Props): Record<string, string> {
  const get = (name: keyof LogSearchParameters) => query.get(name) ?? "";
  return {
    stack: stack || get("stack"),
    service: get("service"),
    task: get("task"),
    grep: get("grep"),
    "ignore-case": get("grep") && get("ignore-case"),
    since: toUnixSeconds("Since", get("since"), Date.now()),
    until: toUnixSeconds("Until", get("until"), Date.now()),
    follow: get("follow"),
    tail: String(keptLinesMax),
  };
}

function formatSource({ Service, Slot, TaskID, Node, NodeID }: FoundLine): string {
  return `${formatTaskName(Service, Slot)}.${TaskID.slice(0, 4)}@${Node || shortId(NodeID)}`;
}

/** Searches the logs of the swarm, a stack or a service. The search is in the URL. */
import { Component, type ComponentChild, createRef, h } from "preact";
import type { LogSearchParameters } from "../../features/logs/model/search.ts";
import { requireSuccess } from "./engine.ts";
import { errorText, formatLogTime, formatTaskName, plural, shortId } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { LogFilters, type Option } from "./log-filters.ts";
import { formatEarlierPosition, listPageSearches, parsePosition } from "./log-paging.ts";
import { type FoundLine, keptLinesMax, LogResults } from "./log-records.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { request } from "./session.ts";
import { toUnixSeconds, toUrlTime } from "./time-range.ts";

const renderIntervalMs = 250;
const taskOptionsMax = 200;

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
    const error = await this.#readPage(signal).then(() => "", errorText);
    if (!signal.aborted) this.#show({ isSearching: false, error });
  }

  async #readPage(signal: AbortSignal): Promise<void> {
    const results = new LogResults(parsePosition(this.props.query.get("before") ?? ""));
    this.#results = results;
    for (const search of listPageSearches(toParameters(this.props), results.end, keptLinesMax)) {
      await this.#read(linkWithQuery("/api/shoal/v1/logs", search), results, signal);
    }
  }

  async #read(path: string, results: LogResults, signal: AbortSignal): Promise<void> {
    results.isComplete = false;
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

  /** Returns the tasks of the lines that were found, which include removed tasks. */
  #listTasks(): readonly Option[] {
    const names = new Map(this.#results.lines.map((line) => [line.TaskID, formatSource(line)]));
    return [...names].slice(-taskOptionsMax);
  }

  #renderStatus(): ComponentChild {
    const { base, query } = this.props;
    const { lines, receivedLines, end } = this.#results;
    const activity = query.get("follow") === "1" ? "Following. " : "Searching… ";
    const hasEarlier = receivedLines >= keptLinesMax || receivedLines > lines.length;
    const link = (text: string, before: string) =>
      h(
        "a",
        { href: linkWithQuery(base, { ...Object.fromEntries(query), follow: "", before }) },
        text,
      );
    // The first line of a page is not known before its search has ended.
    const isSettled = !this.state.isSearching || query.get("follow") === "1";
    return h("p", { class: "why" }, [
      this.state.isSearching && activity,
      `${hasEarlier && end === null ? "The newest " : ""}${plural(lines.length, "line")}. `,
      hasEarlier &&
        isSettled && [
          link("Show earlier lines", formatEarlierPosition(lines, end)),
          end !== null && " · ",
        ],
      end !== null && link("Show the newest lines", ""),
    ]);
  }

  override render(
    { stack, query, overview }: Props,
    { isSearching, error }: State,
  ): ComponentChild {
    const { lines, warnings } = this.#results;
    const renderLine = (line: FoundLine) =>
      h("div", { key: line.key, class: line.Stream }, [
        h("time", { title: line.Time }, formatLogTime(line.Time)),
        h("b", null, ` ${formatSource(line)} `),
        h("span", null, line.Text),
      ]);
    const isEmpty = lines.length === 0 && !isSearching && error === "";
    return [
      h(LogFilters, {
        stack,
        query,
        overview,
        tasks: this.#listTasks(),
        submit: (values) => this.#submit(values),
      }),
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
  };
}

function formatSource({ Service, Slot, TaskID, Node, NodeID }: FoundLine): string {
  return `${formatTaskName(Service, Slot)}.${TaskID.slice(0, 4)}@${Node || shortId(NodeID)}`;
}

/** Follows a log, with search and download. */

import { Component, type ComponentChild, createRef, h } from "preact";
import { requireSuccess } from "./engine.ts";
import { errorText, formatLogTime, plural } from "./format.ts";
import { type LogLine, LogParser, mergeByTime } from "./log-lines.ts";
import { request } from "./session.ts";
import { filterField, matchesSearch, searchField } from "./table.ts";

/** The number of earlier lines that are requested from each task. */
const tailLines = 1_000;
/** The number of lines that the page keeps and searches. */
const keptLinesMax = 20_000;
const shownLinesMax = 500;
const downloadedLinesMax = 200_000;
const flushIntervalMs = 250;

interface Props {
  /** The path of the service, task or container in the API. */
  readonly path: string;
  /** The name of the downloaded file, without its extension. */
  readonly name: string;
  /** Names the task of a line. A container's lines have none. */
  readonly formatSource?: (line: LogLine) => string;
  /** Follows the number of lines, as in " of task ID". */
  readonly scope?: string;
  /** The log of a container ends when it stops, and is read again when this becomes true. */
  readonly isRunning?: boolean;
  /** Further controls. */
  readonly children?: ComponentChild;
}
interface State {
  lines: readonly LogLine[];
  query: string;
  stream: string;
  notice: string;
  isDownloading: boolean;
}

export class LogFollower extends Component<Props, State> {
  override state: State = { lines: [], query: "", stream: "", notice: "", isDownloading: false };
  readonly #unmounted = new AbortController();
  readonly #element = createRef<HTMLDivElement>();
  #received: LogLine[] = [];
  #isFollowing = false;
  #timer: ReturnType<typeof setInterval> | undefined;

  override componentDidMount(): void {
    this.#timer = setInterval(() => this.#flush(), flushIntervalMs);
    void this.#follow();
  }
  override componentDidUpdate({ isRunning }: Props): void {
    if (!isRunning && this.props.isRunning && !this.#isFollowing) void this.#follow();
  }
  override componentWillUnmount(): void {
    this.#unmounted.abort();
    clearInterval(this.#timer);
  }

  async #follow(): Promise<void> {
    this.#isFollowing = true;
    this.#received = [];
    this.setState({ lines: [], notice: "" });
    const notice = await this.#read(`follow=1&tail=${tailLines}`, (lines) => {
      this.#received = this.#received.concat(lines);
      // Timers are throttled in a background tab.
      if (this.#received.length > keptLinesMax) this.#flush();
    }).then(
      () => "The log stream has ended.",
      (error: unknown) => `The log stream has ended: ${errorText(error)}`,
    );
    this.#isFollowing = false;
    this.setState({ notice });
  }

  /** Reads the log until it ends. Throws if the manager reports that it is incomplete. */
  async #read(query: string, onLines: (lines: LogLine[]) => void): Promise<void> {
    const { formatSource } = this.props;
    const hasDetails = formatSource !== undefined;
    const path = `/api${this.props.path}/logs?stdout=1&stderr=1&timestamps=1&details=${hasDetails}&${query}`;
    const response = await requireSuccess(await request(path, { signal: this.#unmounted.signal }));
    const reader = response.body?.getReader();
    const parser = new LogParser(hasDetails);
    for (let chunk = await reader?.read(); chunk?.done === false; chunk = await reader?.read()) {
      onLines(parser.push(chunk.value));
    }
    if (parser.errors.length > 0) throw new Error(parser.errors.join("; "));
  }

  /** Renders the received lines in one batch, because thousands can arrive per second. */
  #flush(): void {
    const received = this.#received.splice(0);
    if (received.length === 0) return;
    const element = this.#element.current;
    const isAtEnd =
      !element || element.scrollHeight - element.scrollTop - element.clientHeight < 40;
    this.setState(
      ({ lines }) => ({ lines: mergeByTime([...lines, ...received], keptLinesMax) }),
      () => isAtEnd && element?.scrollTo(0, element.scrollHeight),
    );
  }

  /** Returns the task's name and a space, or nothing. */
  #formatPrefix(line: LogLine): string {
    return this.props.formatSource?.(line).concat(" ") ?? "";
  }

  #filter(lines: readonly LogLine[]): readonly LogLine[] {
    const { query, stream } = this.state;
    return lines.filter(
      (line) =>
        (stream === "" || line.stream === stream) &&
        (query === "" || matchesSearch(`${this.#formatPrefix(line)}${line.text}`, query)),
    );
  }

  /** Saves the matching lines of the stored log, which can be longer than what the page keeps. */
  async #download(): Promise<void> {
    this.setState({ isDownloading: true });
    let lines: LogLine[] = [];
    let total = 0;
    const notices: string[] = [];
    await this.#read(`tail=${downloadedLinesMax}`, (received) => {
      for (const line of this.#filter(received)) {
        lines.push(line);
        total += 1;
      }
      if (lines.length > 2 * downloadedLinesMax) lines = mergeByTime(lines, downloadedLinesMax);
    }).catch((error: unknown) => notices.push(`The download is incomplete: ${errorText(error)}`));
    if (total >= downloadedLinesMax) {
      notices.push(`The download contains only the newest ${downloadedLinesMax} lines.`);
    }
    this.setState({ isDownloading: false, notice: notices.join(" ") || this.state.notice });
    if (this.#unmounted.signal.aborted || (total === 0 && notices.length > 0)) return;
    const texts = mergeByTime(lines, downloadedLinesMax).map(
      (line) => `${line.time} ${this.#formatPrefix(line)}${line.stream} ${line.text}\n`,
    );
    saveFile(`${this.props.name}.log`, new Blob(texts, { type: "text/plain" }));
  }

  override render({ scope = "", children }: Props, state: State): ComponentChild {
    const { lines, query, stream, notice, isDownloading } = state;
    const matching = this.#filter(lines);
    const shown = matching.slice(-shownLinesMax);
    const renderLine = (line: LogLine) =>
      h("div", { class: line.stream }, [
        h("time", { title: line.time }, formatLogTime(line.time)),
        h("b", null, ` ${this.#formatPrefix(line)}`),
        h("span", null, line.text),
      ]);
    return [
      h("div", { class: "filters" }, [
        searchField(query, (value) => this.setState({ query: value })),
        filterField("Stream", ["stdout", "stderr"], stream, (value) =>
          this.setState({ stream: value }),
        ),
        h("button", { disabled: isDownloading, onClick: () => void this.#download() }, "Download"),
        children,
        h(
          "span",
          { class: "why" },
          `${shown.length} of ${plural(lines.length, "loaded line")}${scope}`,
        ),
      ]),
      notice !== "" && h("p", { class: "warning", role: "status" }, notice),
      h(
        "div",
        { class: "logs", tabIndex: 0, ref: this.#element, role: "log", "aria-label": "Logs" },
        lines.length === 0 ? "There is no log output yet." : shown.map(renderLine),
      ),
    ];
  }
}

function saveFile(name: string, content: Blob): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

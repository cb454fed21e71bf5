/** A service's page: its update, its tasks with the reason why each is where it is, its past and its logs. */

import { Component, type ComponentChild, createRef, h } from "preact";
import type { ServiceJson } from "../../specs/engine-types.ts";
import type { Proposal } from "./dialog.ts";
import {
  ask,
  type ExplanationJson,
  getService,
  type LogLine,
  logs,
  type TaskJson,
} from "./engine.ts";
import { table } from "./lists.ts";
import type { Overview, ServiceRow, TaskRow } from "./overview.ts";
import { changedImage, removed, restarted, rolledBack, scaled } from "./proposals.ts";
import { ago, counts, inOrder, moodOf, plural, shortId } from "./words.ts";

interface Props {
  readonly service: ServiceRow;
  readonly tasks: readonly TaskRow[];
  readonly overview: Overview;
  readonly propose: (proposal: Proposal) => void;
}
interface State {
  explanations: readonly ExplanationJson[];
  past: readonly TaskJson[];
  error: string;
}
const pastMax = 30;
const over = new Set(["complete", "failed", "rejected", "shutdown", "orphaned"]);

export class ServiceView extends Component<Props, State> {
  override state: State = { explanations: [], past: [], error: "" };
  readonly #replicas = createRef<HTMLInputElement>();
  readonly #image = createRef<HTMLInputElement>();

  override componentDidMount(): void {
    this.#load();
  }
  override componentDidUpdate(before: Props): void {
    if (before.tasks !== this.props.tasks || before.service !== this.props.service) this.#load();
  }
  #load(): void {
    const { id, name } = this.props.service;
    const filters = encodeURIComponent(JSON.stringify({ service: { [name]: true } }));
    Promise.all([
      ask<{ Tasks: ExplanationJson[] }>("GET", `/shoal/v1/services/${id}/explain`),
      ask<TaskJson[]>("GET", `/tasks?filters=${filters}`),
    ]).then(
      ([{ Tasks }, tasks]) => {
        const past = tasks
          .filter(({ Status }) => over.has(Status.State))
          .sort((a, b) => (a.Status.Timestamp < b.Status.Timestamp ? 1 : -1));
        this.setState({
          explanations: Tasks.filter(({ State }) => !over.has(State)).sort((a, b) =>
            inOrder(a.TaskName, b.TaskName),
          ),
          past: past.slice(0, pastMax),
          error: "",
        });
      },
      (error: unknown) => this.setState({ error: String(error) }),
    );
  }

  /** The service as it is now, for a change of it. */
  #propose(make: (service: ServiceJson) => Proposal): void {
    getService(this.props.service.id).then(
      (service) => this.props.propose(make(service)),
      (error: unknown) => this.setState({ error: String(error) }),
    );
  }

  override render(
    { service, tasks, overview, propose }: Props,
    { explanations, past, error }: State,
  ): ComponentChild {
    const { running, wanted } = counts(service, tasks);
    const share = wanted === 0 ? 1 : Math.min(1, running / wanted);
    return h("article", { class: "service" }, [
      h("h1", null, service.name),
      h("p", { class: "facts" }, [
        h("span", { class: running < wanted ? "short" : "" }, `${running} of ${wanted} running`),
        h("span", null, service.mode),
        h("code", null, service.image),
        ...service.ports.map((port) => h("span", { class: "chip" }, port)),
      ]),
      h(
        "div",
        {
          class: "progress",
          role: "progressbar",
          "aria-valuenow": running,
          "aria-valuemax": wanted,
          "aria-label": "Running tasks",
        },
        h("i", { style: `width:${share * 100}%` }),
      ),
      service.update !== null &&
        h("p", { class: "update" }, updateText(service, service.update, tasks)),
      error !== "" && h("p", { class: "error", role: "alert" }, error),
      h("div", { class: "controls" }, [
        service.mode === "replicated" &&
          h(
            "form",
            {
              onSubmit: (event: Event) => {
                event.preventDefault();
                propose(
                  scaled(service, tasks, Number(this.#replicas.current?.value ?? service.replicas)),
                );
              },
            },
            [
              h("label", null, [
                "Tasks ",
                h("input", {
                  type: "number",
                  min: 0,
                  max: 10_000,
                  name: "replicas",
                  defaultValue: service.replicas ?? 0,
                  ref: this.#replicas,
                }),
              ]),
              h("button", null, "Scale"),
            ],
          ),
        h(
          "form",
          {
            onSubmit: (event: Event) => {
              event.preventDefault();
              const image = this.#image.current?.value ?? "";
              if (image !== "") this.#propose((now) => changedImage(now, image));
            },
          },
          [
            h("label", null, [
              "Image ",
              h("input", { name: "image", defaultValue: service.image, ref: this.#image }),
            ]),
            h("button", null, "Update"),
          ],
        ),
        h("button", { onClick: () => this.#propose(restarted) }, "Restart"),
        h(
          "button",
          {
            disabled: !service.canRollBack,
            title: service.canRollBack ? undefined : "This service has no earlier version.",
            onClick: () => this.#propose(rolledBack),
          },
          "Roll back",
        ),
        h("button", { class: "bad", onClick: () => propose(removed(service, tasks)) }, "Remove"),
      ]),
      h("h2", null, "Why each task is where it is"),
      explanations.length === 0
        ? h("p", { class: "empty" }, "No task is to run.")
        : table(
            ["Task", "State", "Node", "Reason", "For"],
            explanations.map((task) => ({
              key: task.TaskID,
              cells: [
                task.TaskName.replace(/\.[a-z0-9]{25}$/, ""),
                task.State,
                task.NodeName ?? "-",
                [task.Reason, task.NodeName === null && refusals(task)],
                ago(task.Since),
              ],
            })),
          ),
      h("h2", null, "Logs"),
      h(Logs, { key: service.id, serviceId: service.id, overview }),
      past.length > 0 && [
        h("h2", null, "Earlier tasks"),
        table(
          ["Task", "State", "Node", "Why", "Ended"],
          past.map((task) => ({
            key: task.ID,
            cells: [
              `${service.name}.${task.Slot ?? ""}`,
              task.Status.State,
              overview.nodes[task.NodeID ?? ""]?.name ?? shortId(task.NodeID ?? "-"),
              task.Status.Err ?? task.Status.Message ?? "",
              `${ago(task.Status.Timestamp)} ago`,
            ],
          })),
        ),
      ],
    ]);
  }
}

/** `updating: 2 of 5 tasks are replaced`; once it has ended, what the manager says of it. */
function updateText(
  { specVersion }: ServiceRow,
  { state, message }: NonNullable<ServiceRow["update"]>,
  tasks: readonly TaskRow[],
): ComponentChild {
  const title = h("b", null, state.replaceAll("_", " "));
  if (!/^(updating|rollback_started)$/.test(state)) return [title, `: ${message}`];
  const staying = tasks.filter((task) => moodOf(task) !== "stopping");
  const replaced = staying.filter((task) => task.specVersion === specVersion);
  return [title, `: ${replaced.length} of ${plural(staying.length, "task")} replaced`];
}

/** For a task without a node: what each node lacks. */
function refusals({ Nodes }: ExplanationJson): ComponentChild {
  const refused = Nodes.filter(({ Fits }) => !Fits);
  if (refused.length === 0) return null;
  return h("details", null, [
    h("summary", null, `${refused.length} of ${Nodes.length} nodes cannot take it`),
    h(
      "ul",
      null,
      refused.slice(0, 50).map((node) => h("li", null, `${node.NodeName}: ${node.Reason}`)),
    ),
  ]);
}

const linesMax = 1000;
const showEveryMs = 250;

class Logs extends Component<
  { serviceId: string; overview: Overview },
  { lines: readonly LogLine[]; error: string }
> {
  override state: { lines: readonly LogLine[]; error: string } = { lines: [], error: "" };
  readonly #ended = new AbortController();
  readonly #box = createRef<HTMLPreElement>();
  #waiting: LogLine[] = [];
  #timer = 0;

  override componentDidMount(): void {
    this.#timer = setInterval(() => this.#show(), showEveryMs) as unknown as number;
    this.#read().catch((error: unknown) => {
      if (!this.#ended.signal.aborted) this.setState({ error: String(error) });
    });
  }
  override componentWillUnmount(): void {
    this.#ended.abort();
    clearInterval(this.#timer);
  }
  async #read(): Promise<void> {
    for await (const line of logs(this.props.serviceId, this.#ended.signal))
      this.#waiting.push(line);
  }
  /** Lines may come by thousands a second: they are drawn together. */
  #show(): void {
    if (this.#waiting.length === 0) return;
    const lines = [...this.state.lines, ...this.#waiting.splice(0)].slice(-linesMax);
    const box = this.#box.current;
    const isAtEnd = box === null || box.scrollHeight - box.scrollTop - box.clientHeight < 40;
    this.setState({ lines }, () => {
      const now = this.#box.current;
      if (isAtEnd && now !== null) now.scrollTop = now.scrollHeight;
    });
  }
  override render(): ComponentChild {
    const { overview } = this.props;
    const { lines, error } = this.state;
    if (error !== "") return h("p", { class: "error" }, error);
    return h(
      "pre",
      { class: "logs", tabIndex: 0, ref: this.#box, "aria-label": "Logs" },
      lines.length === 0
        ? "Nothing was written yet."
        : lines.map((line) =>
            h("div", { class: line.isError ? "err" : "" }, [
              h(
                "b",
                null,
                `${overview.tasks[line.task]?.place ?? shortId(line.task)}@${overview.nodes[line.node]?.name ?? shortId(line.node)} `,
              ),
              line.text,
            ]),
          ),
    );
  }
}

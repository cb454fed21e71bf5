/** The service page, which shows update progress, task placement, task history and logs. */

import { Component, type ComponentChild, createRef, h } from "preact";
import type { ServiceJson } from "../../specs/engine-types.ts";
import type { Proposal } from "./dialog.ts";
import {
  apiRequest,
  type ExplanationJson,
  followLogs,
  getService,
  type LogLine,
  type TaskJson,
} from "./engine.ts";
import { compareNames, formatAge, plural, shortId, taskCounts, taskPhase } from "./format.ts";
import { hasRole } from "./identity.ts";
import { table } from "./lists.ts";
import type { Overview, ServiceRow, TaskRow } from "./overview.ts";
import {
  proposeImageUpdate,
  proposeRemoval,
  proposeRestart,
  proposeRollback,
  proposeScale,
} from "./proposals.ts";

interface Props {
  readonly service: ServiceRow;
  readonly tasks: readonly TaskRow[];
  readonly overview: Overview;
  readonly propose: (proposal: Proposal) => void;
}
interface State {
  explanations: readonly ExplanationJson[];
  taskHistory: readonly TaskJson[];
  error: string;
}
const historyMax = 30;
const terminalStates = new Set(["complete", "failed", "rejected", "shutdown", "orphaned"]);

export class ServiceView extends Component<Props, State> {
  override state: State = { explanations: [], taskHistory: [], error: "" };
  readonly #replicas = createRef<HTMLInputElement>();
  readonly #image = createRef<HTMLInputElement>();

  override componentDidMount(): void {
    this.#load();
  }
  override componentDidUpdate(previousProps: Props): void {
    if (previousProps.tasks !== this.props.tasks || previousProps.service !== this.props.service)
      this.#load();
  }
  #load(): void {
    const { id, name } = this.props.service;
    const filters = encodeURIComponent(JSON.stringify({ service: { [name]: true } }));
    Promise.all([
      apiRequest<{ Tasks: ExplanationJson[] }>("GET", `/shoal/v1/services/${id}/explain`),
      apiRequest<TaskJson[]>("GET", `/tasks?filters=${filters}`),
    ]).then(
      ([{ Tasks }, tasks]) => {
        const taskHistory = tasks
          .filter(({ Status }) => terminalStates.has(Status.State))
          .sort((a, b) => (a.Status.Timestamp < b.Status.Timestamp ? 1 : -1));
        this.setState({
          explanations: Tasks.filter(({ State }) => !terminalStates.has(State)).sort((a, b) =>
            compareNames(a.TaskName, b.TaskName),
          ),
          taskHistory: taskHistory.slice(0, historyMax),
          error: "",
        });
      },
      (error: unknown) => this.setState({ error: String(error) }),
    );
  }

  /** Fetches the current service and proposes a change to it. */
  #propose(createProposal: (service: ServiceJson) => Proposal): void {
    getService(this.props.service.id).then(
      (service) => this.props.propose(createProposal(service)),
      (error: unknown) => this.setState({ error: String(error) }),
    );
  }

  #renderControls(): ComponentChild {
    const { service, tasks, propose } = this.props;
    return h("div", { class: "controls" }, [
      service.mode === "replicated" &&
        h(
          "form",
          {
            onSubmit: (event: Event) => {
              event.preventDefault();
              propose(
                proposeScale(
                  service,
                  tasks,
                  Number(this.#replicas.current?.value ?? service.replicas),
                ),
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
      hasRole("deployer") &&
        h(
          "form",
          {
            onSubmit: (event: Event) => {
              event.preventDefault();
              const image = this.#image.current?.value ?? "";
              if (image !== "") this.#propose((current) => proposeImageUpdate(current, image));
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
      h("button", { onClick: () => this.#propose(proposeRestart) }, "Restart"),
      h(
        "button",
        {
          disabled: !service.canRollBack,
          title: service.canRollBack ? undefined : "This service has no previous version.",
          onClick: () => this.#propose(proposeRollback),
        },
        "Roll back",
      ),
      hasRole("deployer") &&
        h(
          "button",
          { class: "bad", onClick: () => propose(proposeRemoval(service, tasks)) },
          "Remove",
        ),
    ]);
  }

  override render(
    { service, tasks, overview }: Props,
    { explanations, taskHistory, error }: State,
  ): ComponentChild {
    const { running, desired } = taskCounts(service, tasks);
    const fraction = desired === 0 ? 1 : Math.min(1, running / desired);
    return h("article", { class: "service" }, [
      h("h1", null, service.name),
      h("p", { class: "facts" }, [
        h("span", { class: running < desired ? "short" : "" }, `${running} of ${desired} running`),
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
          "aria-valuemax": desired,
          "aria-label": "Running tasks",
        },
        h("i", { style: `width:${fraction * 100}%` }),
      ),
      service.update !== null &&
        h("p", { class: "update" }, updateStatus(service, service.update, tasks)),
      error !== "" && h("p", { class: "error", role: "alert" }, error),
      hasRole("operator") && this.#renderControls(),
      h("h2", null, "Task placement"),
      explanations.length === 0
        ? h("p", { class: "empty" }, "This service has no active tasks.")
        : table(
            ["Task", "State", "Node", "Reason", "Duration"],
            explanations.map((task) => ({
              key: task.TaskID,
              cells: [
                task.TaskName.replace(/\.[a-z0-9]{25}$/, ""),
                task.State,
                task.NodeName ?? "-",
                [task.Reason, task.NodeName === null && rejectedNodes(task)],
                formatAge(task.Since),
              ],
            })),
          ),
      hasRole("operator") && [
        h("h2", null, "Logs"),
        h(Logs, { key: service.id, serviceId: service.id, overview }),
      ],
      taskHistory.length > 0 && [
        h("h2", null, "Task history"),
        table(
          ["Task", "State", "Node", "Reason", "Ended"],
          taskHistory.map((task) => ({
            key: task.ID,
            cells: [
              `${service.name}.${task.Slot ?? ""}`,
              task.Status.State,
              overview.nodes[task.NodeID ?? ""]?.name ?? shortId(task.NodeID ?? "-"),
              task.Status.Err ?? task.Status.Message ?? "",
              `${formatAge(task.Status.Timestamp)} ago`,
            ],
          })),
        ),
      ],
    ]);
  }
}

/**
 * Renders the update status, such as `updating: 2 of 5 tasks replaced`. If no update is in
 * progress, it shows the manager's message.
 */
function updateStatus(
  { specVersion }: ServiceRow,
  { state, message }: NonNullable<ServiceRow["update"]>,
  tasks: readonly TaskRow[],
): ComponentChild {
  const title = h("b", null, state.replaceAll("_", " "));
  if (!/^(updating|rollback_started)$/.test(state)) return [title, `: ${message}`];
  const activeTasks = tasks.filter((task) => taskPhase(task) !== "stopping");
  const replaced = activeTasks.filter((task) => task.specVersion === specVersion);
  return [title, `: ${replaced.length} of ${plural(activeTasks.length, "task")} replaced`];
}

/** Lists the nodes that cannot run a pending task, with the reason for each. */
function rejectedNodes({ Nodes }: ExplanationJson): ComponentChild {
  const rejected = Nodes.filter(({ Fits }) => !Fits);
  if (rejected.length === 0) return null;
  return h("details", null, [
    h("summary", null, `${rejected.length} of ${Nodes.length} nodes cannot run this task`),
    h(
      "ul",
      null,
      rejected.slice(0, 50).map((node) => h("li", null, `${node.NodeName}: ${node.Reason}`)),
    ),
  ]);
}

const linesMax = 1000;
const flushIntervalMs = 250;

class Logs extends Component<
  { serviceId: string; overview: Overview },
  { lines: readonly LogLine[]; error: string }
> {
  override state: { lines: readonly LogLine[]; error: string } = { lines: [], error: "" };
  readonly #abortController = new AbortController();
  readonly #logElement = createRef<HTMLPreElement>();
  #buffered: LogLine[] = [];
  #timer = 0;

  override componentDidMount(): void {
    this.#timer = setInterval(() => this.#flush(), flushIntervalMs) as unknown as number;
    this.#read().catch((error: unknown) => {
      if (!this.#abortController.signal.aborted) this.setState({ error: String(error) });
    });
  }
  override componentWillUnmount(): void {
    this.#abortController.abort();
    clearInterval(this.#timer);
  }
  async #read(): Promise<void> {
    for await (const line of followLogs(this.props.serviceId, this.#abortController.signal))
      this.#buffered.push(line);
  }
  /** Renders buffered lines in one batch, because thousands can arrive per second. */
  #flush(): void {
    if (this.#buffered.length === 0) return;
    const lines = [...this.state.lines, ...this.#buffered.splice(0)].slice(-linesMax);
    const logElement = this.#logElement.current;
    const isAtEnd =
      logElement === null ||
      logElement.scrollHeight - logElement.scrollTop - logElement.clientHeight < 40;
    this.setState({ lines }, () => {
      const current = this.#logElement.current;
      if (isAtEnd && current !== null) current.scrollTop = current.scrollHeight;
    });
  }
  override render(): ComponentChild {
    const { overview } = this.props;
    const { lines, error } = this.state;
    if (error !== "") return h("p", { class: "error" }, error);
    return h(
      "pre",
      { class: "logs", tabIndex: 0, ref: this.#logElement, "aria-label": "Logs" },
      lines.length === 0
        ? "No log output yet."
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

/** Opens a shell in a container, such as that of a task on its service's page. */
import { Component, type ComponentChild, createRef, h } from "preact";
import { listTasks } from "./engine.ts";
import { errorText, formatTaskName } from "./format.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import type { ServicePageProps } from "./service-page.ts";

export function shellSection({ service, taskId, overview }: ServicePageProps): ComponentChild {
  if (!hasRole("deployer"))
    return h("p", { class: "empty" }, "A shell requires the role deployer.");
  return loader("shell", {
    load: () => listTasks(service.id),
    render(tasks) {
      const task = tasks.find(({ ID }) => ID === taskId);
      const containerId = task?.Status.ContainerStatus?.ContainerID;
      if (task === undefined || !containerId) {
        return h("p", { class: "empty" }, "This task has no container.");
      }
      const node = overview.nodes[task.NodeID ?? ""]?.name;
      return [
        h("h2", null, `Shell in ${formatTaskName(service.name, task.Slot)} on ${node}`),
        h(Shell, { containerPath: `/containers/${containerId}` }),
      ];
    },
  });
}

interface Props {
  /** The path of the container in the API. */
  readonly containerPath: string;
}
interface State {
  isOpen: boolean;
  status: string;
}

/** The process starts only when the form is submitted, so that following a link runs nothing. */
export class Shell extends Component<Props, State> {
  override state: State = { isOpen: false, status: "" };
  readonly #element = createRef<HTMLDivElement>();
  #session = new AbortController();

  override componentWillUnmount(): void {
    this.#session.abort();
  }

  async #open(values: FormData): Promise<string> {
    this.#session.abort();
    this.#session = new AbortController();
    const { signal } = this.#session;
    // The terminal library is larger than the rest of the page, so it is loaded on demand.
    const { runTerminal } = await import("./terminal.ts");
    if (this.#element.current === null) return "";
    return await runTerminal(this.#element.current, {
      containerPath: this.props.containerPath,
      command: String(values.get("command")).trim().split(/\s+/),
      user: String(values.get("user")).trim(),
      signal,
    });
  }

  #submit(event: Event): void {
    event.preventDefault();
    if (this.state.isOpen) {
      this.#session.abort();
      return;
    }
    this.setState({ isOpen: true, status: "" });
    void this.#open(new FormData(event.currentTarget as HTMLFormElement))
      .catch(errorText)
      .then((status) => this.setState({ isOpen: false, status }));
  }

  override render(_: Props, { isOpen, status }: State): ComponentChild {
    const field = (label: string, attributes: object) =>
      h("label", null, [label, h("input", { ...attributes, disabled: isOpen, size: 14 })]);
    return [
      h("form", { class: "filters", onSubmit: (event: Event) => this.#submit(event) }, [
        field("Command ", { name: "command", defaultValue: "sh", required: true }),
        field("User ", { name: "user", placeholder: "default" }),
        h("button", { class: isOpen ? "" : "main" }, isOpen ? "Disconnect" : "Connect"),
        isOpen && h("span", { class: "why" }, "Press Shift+Tab to leave the terminal."),
      ]),
      status !== "" && h("p", { class: "warning", role: "status" }, status),
      h("div", { class: "shell" }, h("div", { ref: this.#element })),
    ];
  }
}

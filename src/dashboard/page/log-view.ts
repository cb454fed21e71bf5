/** Follows the logs of a service or of one task. */
import { Component, type ComponentChild, h } from "preact";
import { listTasks } from "./engine.ts";
import { formatTaskName, shortId } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { loader } from "./loader.ts";
import { LogFollower } from "./log-follower.ts";
import type { LogLine } from "./log-lines.ts";
import type { ServicePageProps } from "./service-page.ts";

export class LogView extends Component<ServicePageProps> {
  /** The slots of the tasks, including the tasks that have finished. */
  readonly #slots = new Map<string, number | undefined>();

  #formatSource({ taskId, nodeId }: LogLine): string {
    const { service, overview } = this.props;
    const slot = Number(overview.tasks[taskId]?.place);
    if (slot > 0) this.#slots.set(taskId, slot);
    const task = formatTaskName(service.name, this.#slots.get(taskId));
    return `${task}.${taskId.slice(0, 4)}@${overview.nodes[nodeId]?.name ?? shortId(nodeId)}`;
  }

  override render({ service, taskId }: ServicePageProps): ComponentChild {
    const props = {
      path: taskId === "" ? `/services/${service.id}` : `/tasks/${encodeURIComponent(taskId)}`,
      name: service.name,
      formatSource: (line: LogLine) => this.#formatSource(line),
      scope: taskId === "" ? "" : ` of task ${shortId(taskId)}`,
    };
    const href = linkWithQuery("#/logs", { service: service.name, task: taskId });
    return loader("logs", {
      load: async () => {
        for (const { ID, Slot } of await listTasks(service.id)) this.#slots.set(ID, Slot);
      },
      render: () => h(LogFollower, props, h("a", { href }, "Search by time and pattern")),
    });
  }
}

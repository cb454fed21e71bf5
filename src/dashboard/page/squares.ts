/** The tasks of a node as a picture: one square each, drawn as a path for each service and state. */
import { Component, type ComponentChild, h } from "preact";
import type { Overview, TaskRow } from "./overview.ts";
import { hueOf, moodOf } from "./words.ts";

const columns = 12;
/** Of a square with the gap behind it. */
const step = 17;

interface Props {
  readonly tasks: readonly TaskRow[];
  readonly services: Overview["services"];
}

/**
 * For eyes and pointers: a screen reader gets the tasks counted by service, and the keyboard the legend, which leads to
 * the same pages without thousands of stops.
 */
export class Squares extends Component<Props> {
  override shouldComponentUpdate({ tasks, services }: Props): boolean {
    return tasks !== this.props.tasks || services !== this.props.services;
  }

  #at({ currentTarget, clientX, clientY }: MouseEvent): TaskRow | undefined {
    const { left, top, width } = (currentTarget as Element).getBoundingClientRect();
    const size = width / columns;
    return this.props.tasks[
      Math.floor((clientY - top) / size) * columns + Math.floor((clientX - left) / size)
    ];
  }

  #name = (event: MouseEvent): void => {
    const task = this.#at(event);
    (event.currentTarget as HTMLElement).title =
      task === undefined ? "" : titleOf(task, this.props.services);
  };

  #open = (event: MouseEvent): void => {
    const task = this.#at(event);
    if (task !== undefined) location.hash = `#/services/${task.serviceId}`;
  };

  override render({ tasks }: Props): ComponentChild {
    const paths = new Map<string, { readonly task: TaskRow; d: string }>();
    tasks.forEach((task, index) => {
      const mood = moodOf(task);
      const key = `${mood} ${task.serviceId}`;
      const path = paths.get(key) ?? { task, d: "" };
      path.d += `M${(index % columns) * step + 1} ${Math.floor(index / columns) * step + 1}${mood === "starting" ? half : square}`;
      paths.set(key, path);
    });
    const viewBox = `0 0 ${columns * step} ${Math.ceil(tasks.length / columns) * step}`;
    return h(
      "div",
      { class: "tasks", "aria-hidden": "true", onMouseMove: this.#name, onClick: this.#open },
      h(
        "svg",
        { viewBox },
        [...paths].map(([key, { task, d }]) =>
          h("path", { key, class: moodOf(task), style: `--hue:${hueOf(task.serviceId)}`, d }),
        ),
      ),
    );
  }
}

const square = "h12v12h-12z";
/** Its lower half is filled: the upper one is drawn there and back, and has no inside. */
const half = "m0 6h12v6h-12zv-6h12v6";

function titleOf(task: TaskRow, services: Overview["services"]): string {
  const name = services[task.serviceId]?.name ?? "";
  const place = task.place.length > 20 ? "" : `.${task.place}`;
  return `${name}${place}: ${task.state}${task.error === "" ? "" : ` - ${task.error}`}`;
}

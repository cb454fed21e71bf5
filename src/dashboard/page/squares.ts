/** Draws a node's tasks as a grid of squares, with one SVG path per service and state. */
import { Component, type ComponentChild, h } from "preact";
import { serviceHue, taskPhase } from "./format.ts";
import type { Overview, TaskRow } from "./overview.ts";

const columns = 12;
/** The width of a square plus the gap after it. */
const cellSize = 17;

interface Props {
  readonly tasks: readonly TaskRow[];
  readonly services: Overview["services"];
}

/**
 * The grid is hidden from screen readers and the keyboard. Screen readers get task counts per
 * service instead, and keyboard users reach the same pages through the legend, without thousands of
 * tab stops.
 */
export class TaskGrid extends Component<Props> {
  override shouldComponentUpdate({ tasks, services }: Props): boolean {
    return tasks !== this.props.tasks || services !== this.props.services;
  }

  #taskAt({ currentTarget, clientX, clientY }: MouseEvent): TaskRow | undefined {
    const { left, top, width } = (currentTarget as Element).getBoundingClientRect();
    const size = width / columns;
    return this.props.tasks[
      Math.floor((clientY - top) / size) * columns + Math.floor((clientX - left) / size)
    ];
  }

  #updateTooltip = (event: MouseEvent): void => {
    const task = this.#taskAt(event);
    (event.currentTarget as HTMLElement).title =
      task === undefined ? "" : taskTooltip(task, this.props.services);
  };

  #openService = (event: MouseEvent): void => {
    const task = this.#taskAt(event);
    if (task !== undefined) location.hash = `#/services/${task.serviceId}`;
  };

  override render({ tasks }: Props): ComponentChild {
    const paths = new Map<string, { readonly task: TaskRow; d: string }>();
    tasks.forEach((task, index) => {
      const phase = taskPhase(task);
      const key = `${phase} ${task.serviceId}`;
      const path = paths.get(key) ?? { task, d: "" };
      path.d += `M${(index % columns) * cellSize + 1} ${Math.floor(index / columns) * cellSize + 1}${phase === "starting" ? halfSquare : square}`;
      paths.set(key, path);
    });
    const viewBox = `0 0 ${columns * cellSize} ${Math.ceil(tasks.length / columns) * cellSize}`;
    return h(
      "div",
      {
        class: "tasks",
        "aria-hidden": "true",
        onMouseMove: this.#updateTooltip,
        onClick: this.#openService,
      },
      h(
        "svg",
        { viewBox },
        [...paths].map(([key, { task, d }]) =>
          h("path", {
            key,
            class: taskPhase(task),
            style: `--hue:${serviceHue(task.serviceId)}`,
            d,
          }),
        ),
      ),
    );
  }
}

const square = "h12v12h-12z";
/**
 * A square with only its lower half filled. The upper half is traced in both directions, so it
 * encloses no area.
 */
const halfSquare = "m0 6h12v6h-12zv-6h12v6";

function taskTooltip(task: TaskRow, services: Overview["services"]): string {
  const name = services[task.serviceId]?.name ?? "";
  const slotSuffix = task.place.length > 20 ? "" : `.${task.place}`;
  return `${name}${slotSuffix}: ${task.state}${task.error === "" ? "" : ` - ${task.error}`}`;
}

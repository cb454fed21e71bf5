/** Draws a node's tasks as a grid of squares, with one SVG path and text per service and state. */
import { Component, type ComponentChild, h } from "preact";
import { serviceHue, serviceLetter, taskPhase } from "./format.ts";
import type { Overview, TaskRow } from "./overview.ts";

const columns = 11;
/** The width of a square plus the gap after it. */
const cellSize = 19;

interface Cell {
  readonly x: number;
  readonly y: number;
}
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

  override render({ tasks, services }: Props): ComponentChild {
    const groups = new Map<string, { readonly task: TaskRow; readonly cells: Cell[] }>();
    tasks.forEach((task, index) => {
      const key = `${taskPhase(task)} ${task.serviceId}`;
      const group = groups.get(key) ?? { task, cells: [] };
      group.cells.push({
        x: (index % columns) * cellSize + 1,
        y: Math.floor(index / columns) * cellSize + 1,
      });
      groups.set(key, group);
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
        [...groups].map(([key, { task, cells }]) => drawSquares(key, task, cells, services)),
      ),
    );
  }
}

function drawSquares(
  key: string,
  task: TaskRow,
  cells: readonly Cell[],
  services: Overview["services"],
): ComponentChild {
  const phase = taskPhase(task);
  const shape = phase === "starting" ? halfSquare : square;
  const positions = {
    x: cells.map(({ x }) => x + 7).join(" "),
    y: cells.map(({ y }) => y + 11).join(" "),
  };
  return h("g", { key, class: phase, style: `--hue:${serviceHue(task.serviceId)}` }, [
    h("path", { d: cells.map(({ x, y }) => `M${x} ${y}${shape}`).join("") }),
    h("text", positions, serviceLetter(services[task.serviceId]).repeat(cells.length)),
  ]);
}

const square = "h14v14h-14z";
/**
 * A square with only its lower half filled. The upper half is traced in both directions, so it
 * encloses no area.
 */
const halfSquare = "m0 7h14v7h-14zv-7h14v7";

function taskTooltip(task: TaskRow, services: Overview["services"]): string {
  const name = services[task.serviceId]?.name ?? "";
  const slotSuffix = task.place.length > 20 ? "" : `.${task.place}`;
  return `${name}${slotSuffix}: ${task.state}${task.error === "" ? "" : ` - ${task.error}`}`;
}

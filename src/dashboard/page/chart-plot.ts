/** Draws one chart with uPlot. All charts of a page share their cursor. */
import { Component, type ComponentChild, createRef, h } from "preact";
import uPlot from "uplot";
import { type ChartData, type Color, findLonePoints } from "./chart-data.ts";
import { getEventColor, hasFailed, type Mark } from "./chart-events.ts";
import { formatBytes } from "./format.ts";
import { formatMinute, type TimeRange } from "./time-range.ts";

const [plotHeightPx, timesHeightPx] = [64, 22];
/** The rule for `.marks` in charts.css has the same margins. */
const [leftPx, rightPx] = [68, 16];
/** A shorter movement is a click or a tap. */
const dragPxMin = 8;
const powersOfTwo = Array.from({ length: 52 }, (_, power) => 2 ** power);

interface Props {
  readonly chart: ChartData;
  readonly range: TimeRange;
  readonly marks: readonly Mark[];
  /** Only the last chart labels the time axis. */
  readonly showsTimes: boolean;
  readonly select: (range: TimeRange) => void;
}
interface State {
  /** The step under the cursor. */
  index: number | null;
}

export class Plot extends Component<Props, State> {
  override state: State = { index: null };
  readonly #element = createRef<HTMLDivElement>();
  #plot: uPlot | undefined;
  readonly #redraw = () => this.#plot?.redraw(false);
  readonly #resizing = new ResizeObserver(() => {
    const width = this.#element.current?.clientWidth;
    if (width && width !== this.#plot?.width) this.#plot?.setSize({ width, height: this.#height });
  });

  override componentDidMount(): void {
    const element = this.#element.current;
    if (element === null) return;
    this.#plot = new uPlot(this.#createOptions(element.clientWidth), this.#getData(), element);
    selectByDragging(this.#plot, (range) => this.props.select(range));
    this.#resizing.observe(element);
    addEventListener("themechange", this.#redraw);
  }
  override componentDidUpdate({ chart }: Props): void {
    if (chart !== this.props.chart) this.#plot?.setData(this.#getData());
  }
  override componentWillUnmount(): void {
    removeEventListener("themechange", this.#redraw);
    this.#resizing.disconnect();
    this.#plot?.destroy();
  }

  get #height(): number {
    return plotHeightPx + (this.props.showsTimes ? timesHeightPx : 0);
  }

  #getData(): uPlot.AlignedData {
    const { times, lines } = this.props.chart;
    return [[...times], ...lines.map(({ values }) => [...values])];
  }

  #createOptions(width: number): uPlot.Options {
    const { lines, format, scaleMin } = this.props.chart;
    const { showsTimes } = this.props;
    const axis: uPlot.Axis = {
      stroke: () => readColor("soft"),
      font: "11px system-ui, sans-serif",
      grid: { stroke: () => readColor("line"), width: 1 },
      ticks: { show: false },
    };
    const series = lines.map(({ color }, index): uPlot.Series => {
      const stroke = () => readColor(color);
      const filter = () => findLonePoints(this.props.chart.lines[index]?.values ?? []);
      return {
        stroke,
        width: index === 0 ? 1.75 : 1,
        points: { show: false, size: 5, fill: stroke, filter },
      };
    });
    return {
      width,
      height: this.#height,
      padding: [8, rightPx, 6, 0],
      legend: { show: false },
      cursor: {
        y: false,
        points: { show: false },
        sync: { key: "history" },
        bind: { mousedown: () => null, dblclick: () => null },
      },
      scales: {
        x: { range: () => [this.props.range.since, this.props.range.until] },
        y: { range: (_plot, _min, max) => [0, 1.05 * Math.max(scaleMin, max)] },
      },
      axes: [
        {
          ...axis,
          size: showsTimes ? timesHeightPx : 0,
          space: 64,
          values: (_plot, times) => times.map((time) => (showsTimes ? formatTick(time) : "")),
        },
        {
          ...axis,
          size: leftPx,
          space: 18,
          values: (_plot, values) => values.map(format),
          ...(format === formatBytes && { incrs: powersOfTwo }),
        },
      ],
      series: [{}, ...series],
      hooks: {
        drawAxes: [(plot) => drawMarks(plot, this.props.marks)],
        setCursor: [({ cursor }) => this.setState({ index: cursor.idx ?? null })],
      },
    };
  }

  override render({ chart }: Props, { index }: State): ComponentChild {
    const time = chart.times[index ?? -1];
    const keys = chart.lines.map(({ label, color, values }) => {
      const value = values[index ?? -1];
      const text = value === undefined ? "" : value === null ? "no data" : chart.format(value);
      return h("span", { style: `--color: var(--${color})` }, `${label} ${text}`);
    });
    return h("figure", { class: "chart", "data-chart": chart.title }, [
      h("figcaption", null, [h("b", null, chart.title), ` ${chart.summary}`]),
      h("p", { class: "keys", "aria-hidden": "true" }, [time && formatMinute(time), keys]),
      h("div", { ref: this.#element, style: `height: ${this.#height}px`, "aria-hidden": "true" }),
    ]);
  }
}

function readColor(name: Color | "line"): string {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
}

/** Shows the date at midnight, and the time otherwise. */
function formatTick(seconds: number): string {
  if (seconds % 60 !== 0) return "";
  const text = formatMinute(seconds);
  return text.endsWith("00:00") ? text.slice(0, 6) : text.slice(7);
}

function drawMarks(plot: uPlot, marks: readonly Mark[]): void {
  const { ctx: context, bbox } = plot;
  context.save();
  context.lineWidth = devicePixelRatio;
  context.globalAlpha = 0.6;
  for (const { main } of marks) {
    const x = Math.round(plot.valToPos(main.Time, "x", true)) + 0.5;
    context.strokeStyle = readColor(getEventColor(main));
    context.setLineDash(hasFailed(main) ? [] : [2 * devicePixelRatio, 3 * devicePixelRatio]);
    context.beginPath();
    // Other events can be so frequent that lines of full height would hide the data.
    context.moveTo(x, bbox.top + (main.Kind === "deployment" ? 0 : 0.85 * bbox.height));
    context.lineTo(x, bbox.top + bbox.height);
    context.stroke();
  }
  context.restore();
}

/** uPlot's own selection works only with a mouse. */
function selectByDragging(plot: uPlot, select: (range: TimeRange) => void): void {
  const { over } = plot;
  let start: number | null = null;
  const locate = ({ clientX }: PointerEvent) =>
    Math.max(0, Math.min(over.clientWidth, clientX - over.getBoundingClientRect().left));
  const highlight = (left: number, width: number) =>
    plot.setSelect({ left, width, top: 0, height: over.clientHeight }, false);
  over.addEventListener("pointerdown", (event) => {
    if (event.button !== 0) return;
    start = locate(event);
    over.setPointerCapture(event.pointerId);
  });
  over.addEventListener("pointermove", (event) => {
    if (start !== null) highlight(Math.min(start, locate(event)), Math.abs(start - locate(event)));
  });
  over.addEventListener("pointerup", () => {
    const { left, width } = plot.select;
    if (width < dragPxMin) return;
    select({ since: plot.posToVal(left, "x"), until: plot.posToVal(left + width, "x") });
  });
  over.addEventListener("lostpointercapture", () => {
    start = null;
    highlight(0, 0);
  });
}

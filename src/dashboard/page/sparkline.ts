/** A small chart of requests and errors, without axes. */
import { type ComponentChild, h } from "preact";

type Values = readonly (number | null)[];
const height = 100;

/** Returns the SVG paths of a line and of the area below it. Both are interrupted at each null. */
export function tracePaths(values: Values, max: number): { line: string; area: string } {
  let [line, area, run] = ["", "", ""];
  let start = 0;
  values.forEach((value, index) => {
    if (value === null) return;
    const y = Math.round(height * (1 - value / max));
    if (run === "") [start, run] = [index, `M${index} ${y}`];
    run += `L${index + 0.5} ${y}`;
    if (values[index + 1] != null) return;
    line += `${run}h.5`;
    area += `${run}h.5V${height}H${start}z`;
    run = "";
  });
  return { line, area };
}

/** It is hidden from screen readers, which get the totals next to it. */
export function sparkline(requests: Values, errors: Values): ComponentChild {
  const max = Math.max(1, ...requests.map((value) => value ?? 0));
  const trace = (name: string, values: Values) => {
    const { line, area } = tracePaths(values, max);
    return h("g", { class: name }, [h("path", { class: "area", d: area }), h("path", { d: line })]);
  };
  const viewBox = `0 0 ${requests.length} ${height}`;
  return h(
    "svg",
    { class: "sparkline", viewBox, preserveAspectRatio: "none", "aria-hidden": "true" },
    [
      trace("total", requests),
      trace(
        "failed",
        errors.map((count) => count || null),
      ),
    ],
  );
}

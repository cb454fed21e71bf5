/** A bar for a share of a resource, with its number. */
import { type ComponentChild, h } from "preact";
import { percent } from "./format.ts";

/** The share above which a bar shows a warning. */
const warningThreshold = 0.9;

export function meter(fraction: number, text: string): ComponentChild {
  return renderMeter(fraction, text, fraction > warningThreshold);
}

/** A reading of the CPUs covers a few seconds, in which any build can use them all. It is never a warning. */
export function cpuMeter(fraction: number, text: string): ComponentChild {
  return renderMeter(fraction, text, false);
}

function renderMeter(fraction: number, text: string, isFull: boolean): ComponentChild {
  return h("span", { class: "meter" }, [
    h(
      "span",
      { class: isFull ? "bar full" : "bar", "aria-hidden": "true" },
      h("i", { style: `width:${percent(Math.min(1, fraction))}` }),
    ),
    h("span", null, text),
  ]);
}

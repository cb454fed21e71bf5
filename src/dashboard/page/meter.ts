/** A bar for a share of a resource, with its number. */
import { type ComponentChild, h } from "preact";
import { percent } from "./format.ts";

/** The share above which a bar shows a warning. */
const warningThreshold = 0.9;

export function meter(fraction: number, text: string): ComponentChild {
  return h("span", { class: "meter" }, [
    h(
      "span",
      { class: fraction > warningThreshold ? "bar full" : "bar", "aria-hidden": "true" },
      h("i", { style: `width:${percent(Math.min(1, fraction))}` }),
    ),
    h("span", null, text),
  ]);
}

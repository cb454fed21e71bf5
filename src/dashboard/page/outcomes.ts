/** Shows how a deployment or a phase went. Each result has a symbol of its own, besides its color. */
import { type ComponentChild, h } from "preact";
import { classifyOutcome, type OutcomeKind } from "./stack-revisions.ts";

/** The outlines are on a grid of 16 by 16. */
const styles = {
  good: { severity: "ok", outline: "M4.5 8.3l2.4 2.4 4.6-5" },
  failed: { severity: "problem", outline: "M5.2 5.2l5.6 5.6M10.8 5.2l-5.6 5.6" },
  active: { severity: "notice", outline: "M8 4a4 4 0 1 1-4 4" },
  other: { severity: "neutral", outline: "M5 8h6" },
} as const satisfies Record<OutcomeKind, object>;

/** Without a label, the symbol only repeats the text beside it. */
export function outcomeSymbol(kind: OutcomeKind, label?: string): ComponentChild {
  const name = label === undefined ? { "aria-hidden": true } : { role: "img", "aria-label": label };
  return h(
    "svg",
    { class: "symbol", "data-outcome": kind, viewBox: "0 0 16 16", ...(name as object) },
    h("path", { d: styles[kind].outline }),
  );
}

export function outcomeBadge(outcome: string): ComponentChild {
  const kind = classifyOutcome(outcome);
  return h("span", { class: `state ${styles[kind].severity}` }, [outcomeSymbol(kind), outcome]);
}

/** Renders the phases of a deployment with their durations. */
import { type ComponentChild, h } from "preact";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { formatDuration } from "./format.ts";
import { outcomeSymbol } from "./outcomes.ts";
import { listPhases, type OutcomeKind, type Phase } from "./stack-revisions.ts";

const kinds: Readonly<Record<Phase["state"], OutcomeKind>> = {
  done: "good",
  running: "active",
  paused: "other",
  failed: "failed",
  waiting: "other",
  stopped: "other",
};

export function phaseList(revision: RevisionJson): ComponentChild {
  const items = listPhases(revision, Date.now()).map(({ text, state, seconds }) => {
    const notes = [state !== "done" && state, seconds !== null && formatDuration(seconds)];
    return h(
      "li",
      { "data-state": state, "aria-current": state === "running" ? "step" : undefined },
      [
        outcomeSymbol(kinds[state], state === "done" ? state : undefined),
        h("span", null, text),
        h("span", { class: "why" }, notes.filter(Boolean).join(", ")),
      ],
    );
  });
  return items.length > 0 && h("ol", { class: "phases", "aria-label": "Phases" }, items);
}

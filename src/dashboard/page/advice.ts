/** Renders the manager's advice, with a button or a link for each command that the page can run. */
import { type ComponentChild, h } from "preact";
import { type AdvisedAction, splitAdvice } from "./advice-parts.ts";
import type { Propose } from "./dialog.ts";
import { hasRole } from "./identity.ts";
import type { ServiceRow } from "./overview.ts";
import {
  proposeRestart,
  proposeRollback,
  proposeRolloutOperation,
  rolloutLabels,
} from "./service-proposals.ts";

export function adviceText(
  advice: string,
  service: ServiceRow | undefined,
  propose: Propose,
): ComponentChild {
  return splitAdvice(advice, service?.name ?? "").map(({ text, verb, command, action }) => {
    const control = service && action && actionControl(action, service, propose);
    if (!control) return [text, verb, command !== "" && h("code", null, command)];
    const preposition = action === "logs" ? "in " : verb;
    return [text, verb === "with " && preposition, control];
  });
}

/** Returns null if the user or the service's state does not allow the action. */
export function actionControl(
  action: AdvisedAction,
  service: ServiceRow,
  propose: Propose,
): ComponentChild {
  const link = `#/services/${service.id}`;
  if (action === "explain") return h("a", { href: link }, "Open the task list");
  if (!hasRole("operator")) return null;
  switch (action) {
    case "logs":
      return h("a", { href: `${link}/logs` }, "the logs");
    case "restart":
      return h("button", { onClick: () => propose(proposeRestart(service)) }, "Restart");
    case "rollback":
      if (!service.canRollBack) return null;
      return h("button", { onClick: () => propose(proposeRollback(service)) }, "Roll back");
    default: {
      if (!service.rolloutOperations.includes(action)) return null;
      const onClick = () => propose(proposeRolloutOperation(service, action));
      return h(
        "button",
        { class: action === "abort" ? "bad" : "", onClick },
        rolloutLabels[action],
      );
    }
  }
}

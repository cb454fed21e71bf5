/** Renders the manager's advice, with a button or a link for each command that the page can run. */

import { type ComponentChild, h } from "preact";
import { type Advice, formatCommand } from "../../lib/advice.ts";
import { type AdvisedAction, listPageActions, splitAdvice } from "./advice-parts.ts";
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
  advice: Advice,
  service: ServiceRow | undefined,
  propose: Propose,
): ComponentChild {
  const sentences = splitAdvice(advice).map(({ text, action }) => [
    text,
    action && h("code", null, formatCommand(action)),
  ]);
  const controls = (service ? listPageActions(advice, service.name) : []).map(
    (action) => service && [" ", actionControl(action, service, propose)],
  );
  return [sentences, controls];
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
      return h("a", { href: `${link}/logs` }, "Open the logs");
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

/** Joins the orders to reboot to a node's agent. */
import type { RebootOrder } from "../../../wire/session.ts";
import type { AgentPart } from "../../../worker/agent-part.ts";

export function createRebootPart(obey: (order: RebootOrder) => void): AgentPart {
  return {
    receive(message) {
      if (message.kind === "reboot") obey(message);
    },
  };
}

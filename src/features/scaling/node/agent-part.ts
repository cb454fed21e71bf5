/** Joins the reports of load to a node's agent. */

import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import type { LoadSources } from "./reporter.ts";
import { ScaleReporter } from "./reporter.ts";

export function createScalingPart(sources: LoadSources, context: AgentContext): AgentPart {
  const reporter = new ScaleReporter({ ...context, sources });
  return {
    stop: () => reporter.stop(),
    observe: () => reporter.refresh(),
    receive(message) {
      if (message.kind === "read-queue") void reporter.readQueue(message);
      // The proxy, which comes earlier in the list of parts, may now have requests to count.
      if (message.kind === "http") reporter.refresh();
    },
  };
}

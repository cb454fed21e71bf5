/** Joins the HTTP proxy to a node's agent. */
import type { HttpAssignment, TrafficSample } from "../../../wire/http.ts";
import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";

/** The proxy learns its tasks from the networks, and everything else from the session. */
export interface AgentProxy {
  receive(assignment: HttpAssignment): void;
  apply(): Promise<void>;
  onTraffic(send: (samples: readonly TrafficSample[]) => void): void;
}

export function createHttpPart(proxy: AgentProxy, { send, isAssigned }: AgentContext): AgentPart {
  return {
    start: () => proxy.onTraffic((samples) => send({ kind: "http-traffic", samples })),
    receive(message) {
      if (message.kind !== "http") return;
      proxy.receive(message);
      // A new session's routes wait for its tasks, which are sent next.
      if (isAssigned()) void proxy.apply();
    },
  };
}

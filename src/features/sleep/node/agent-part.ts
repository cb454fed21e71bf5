/** Joins sleep and wake to a node's agent. */

import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import type { SleepHost } from "./sleep-agent.ts";
import { SleepAgent } from "./sleep-agent.ts";

export function createSleepPart(
  host: SleepHost,
  { send, clock }: AgentContext,
): AgentPart & Pick<SleepAgent, "countConnections"> {
  const agent = new SleepAgent({ host, send, clock });
  return {
    start: () => agent.start(),
    stop: () => agent.stop(),
    sessionOpened: () => agent.sessionStarted(),
    networksAssigned: (assignment, tasks) => agent.assign(assignment, tasks),
    networksApplied: (revision) => agent.applied(revision),
    countConnections: () => agent.countConnections(),
  };
}

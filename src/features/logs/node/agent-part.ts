/** Joins the log archive to a node's agent. */
import type { LogAssignment } from "../../../wire/logs.ts";
import { defaultLogAssignment } from "../../../wire/logs.ts";
import type { AgentPart } from "../../../worker/agent-part.ts";

export function createLogsPart(assign: (assignment: LogAssignment) => void): AgentPart {
  return {
    firstAssignments: ({ logs = defaultLogAssignment }) => assign(logs),
    receive(message) {
      if (message.kind === "logs") assign(message.assignment);
    },
  };
}

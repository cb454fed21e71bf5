/** Joins the mesh to a node's agent. */

import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import type { AgentMesh } from "./node-mesh.ts";

export function createMeshPart(
  mesh: AgentMesh,
  { send, refreshNetworks }: AgentContext,
): AgentPart {
  return {
    start: (dataPathPort) => mesh.start(dataPathPort, refreshNetworks),
    firstAssignments: (assignments) => mesh.assign(assignments.mesh, send),
    receive(message) {
      if (message.kind === "mesh-change" || message.kind === "mesh-query") mesh.receive(message);
    },
    dataPathPortChanged: (port) => mesh.setDataPathPort(port),
    tunnels: () => mesh.tunnels,
  };
}

/** Joins the mesh to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { checkMeshJoin, checkMeshSwitch } from "./checks.ts";
import { meshController } from "./controller.ts";
import { meshWarnings } from "./progress.ts";
import { MeshSessions } from "./sessions.ts";

export const meshFeature: ControlFeature = {
  name: "mesh",
  controllers: { onLeaderOnly: () => [meshController] },
  sessionParts: [MeshSessions],
  admission: { checkSwarm: checkMeshSwitch, checkJoin: checkMeshJoin },
  verdicts: { warnAboutSwarm: meshWarnings },
};

/** Joins the log archive to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { checkLogRetention } from "./checks.ts";
import { LogSessions } from "./sessions.ts";

export const logsFeature: ControlFeature = {
  name: "logs",
  sessionParts: [LogSessions],
  admission: { checkSwarm: checkLogRetention },
};

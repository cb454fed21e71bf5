/** Joins the log archive to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { LogSessions } from "./sessions.ts";

export const logsFeature: ControlFeature = {
  name: "logs",
  sessionParts: [LogSessions],
};

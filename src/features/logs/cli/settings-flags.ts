/** The flags of `shoal swarm update` that configure the log archive. Each sets a label of the swarm. */
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import type { Labels } from "../../../model/stored.ts";

export const logSettingFlags: readonly FlagSpec[] = [
  {
    name: "log-copies",
    kind: "string",
    shown: "uint",
    help: "Number of nodes that hold each task's log (1 or 2)",
    default: "1",
  },
  {
    name: "log-partners",
    kind: "string",
    shown: "constraints",
    help: "Constraints, separated by commas, that select the nodes that hold copies of logs",
  },
  {
    name: "log-retention",
    kind: "string",
    shown: "duration",
    help: "How long archived logs are kept",
    default: "7d",
  },
  {
    name: "log-space",
    kind: "string",
    shown: "bytes",
    help: "Space for archived logs on each node (default 2g, or 10% of a smaller disk)",
  },
];

/** An empty value restores the default. The daemon validates the others. */
export function withLogSettings(labels: Labels, flags: Flags): Labels {
  const result = { ...labels };
  for (const { name } of logSettingFlags) {
    const [key, text] = [`shoal.${name.replace("log-", "logs.")}`, flags.text(name)];
    if (text === "") delete result[key];
    else if (text !== null) result[key] = text;
  }
  return result;
}

/** The flags of `shoal swarm update` that configure the log archive. Each sets a label of the swarm. */
import { type Cli, warn } from "../../../cli/cli.ts";
import { confirmAction } from "../../../cli/confirm.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { failure } from "../../../lib/errors.ts";
import type { Labels } from "../../../model/stored.ts";
import type { SwarmJson } from "../../../specs/engine-types.ts";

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

export const logRemovalFlag: FlagSpec = {
  name: "yes",
  short: "y",
  kind: "bool",
  help: "Do not ask before a lower --log-retention or --log-space removes archived logs",
};

/**
 * Says which archived logs the flags will remove, and asks at a terminal. Throws if the answer is no.
 * A script cannot answer, so it only gets the warning.
 */
export async function confirmLogSettings(cli: Cli, flags: Flags): Promise<void> {
  if (!flags.has("log-retention") && !flags.has("log-space")) return;
  const { describeRemovals, requireClearRetention } = await import("../model/setting-changes.ts");
  const before = (await cli.engine().json<SwarmJson>("GET", "/swarm")).Spec.Labels ?? {};
  const after = withLogSettings(before, flags);
  requireClearRetention(before, after);
  const removals = describeRemovals(before, after);
  for (const text of removals) warn(cli, `WARNING: ${text}`);
  if (removals.length === 0 || flags.isEnabled("yes")) return;
  if (cli.out.isTTY !== true || cli.input().isTTY !== true) return;
  if (!(await confirmAction(cli, flags))) throw failure("invalid", "the swarm was not updated");
}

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

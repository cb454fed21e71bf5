/** `shoal service create --dry-run`: where the tasks would go, and what would not fit. */

import type { ServiceJson, TrialJson } from "../../specs/engine-types.ts";
import { bodyLabelWarnings } from "../../specs/stack/label-warnings.ts";
import { type Cli, warn } from "../cli.ts";
import type { FlagSpec } from "../flag.ts";
import { renderTable } from "../output/table.ts";

export const dryRunFlag: FlagSpec = {
  name: "dry-run",
  kind: "bool",
  help: "Only show where its tasks would go, and create nothing",
};

/** Exit code 1 when a task would have to wait. */
export async function showTrial(cli: Cli, spec: ServiceJson["Spec"]): Promise<number> {
  const { Nodes: nodes, Waiting: waiting } = await cli
    .engine()
    .plainJson<TrialJson>("POST", "/shoal/v1/placement/trial", { body: spec });
  const name = spec.Name || "dry run";
  for (const warning of [
    ...bodyLabelWarnings("service", name, spec),
    ...bodyLabelWarnings("container", name, spec.TaskTemplate.ContainerSpec ?? {}),
  ]) {
    warn(cli, warning);
  }
  const rows = [
    ...nodes.map(({ Name: name, Tasks: tasks }) => [String(tasks), name, ""]),
    ...waiting.map(({ Tasks: tasks, Reason: reason }) => [String(tasks), "-", reason]),
  ];
  cli.out.write(renderTable(["TASKS", "NODE", "WHY THEY WAIT"], rows));
  return waiting.length === 0 ? 0 : 1;
}

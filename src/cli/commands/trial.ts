/**
 * `shoal service create --dry-run` shows where the tasks would be placed and which tasks would not
 * fit.
 */

import type { PlacementPreviewJson, ServiceJson } from "../../specs/engine-types.ts";
import { bodyLabelWarnings } from "../../specs/stack/label-warnings.ts";
import { type Cli, warn } from "../cli.ts";
import type { FlagSpec } from "../flag.ts";
import { renderTable } from "../output/table.ts";

export const dryRunFlag: FlagSpec = {
  name: "dry-run",
  kind: "bool",
  help: "Show where the tasks would be placed, without creating the service",
};

/** Prints the predicted placement. Returns exit code 1 if any task would stay pending. */
export async function showDryRun(cli: Cli, spec: ServiceJson["Spec"]): Promise<number> {
  const { Nodes: nodes, Waiting: waiting } = await cli
    .engine()
    .unversionedJson<PlacementPreviewJson>("POST", "/shoal/v1/placement/trial", { body: spec });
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
  cli.out.write(renderTable(["TASKS", "NODE", "PENDING REASON"], rows));
  return waiting.length === 0 ? 0 : 1;
}

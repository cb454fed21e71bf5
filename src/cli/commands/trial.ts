/** The flag `--dry-run` of `shoal service create` and `shoal service update`. */

import type { PlanJson } from "../../features/stacks/model/stack-plan.ts";
import type { PlacementPreviewJson, ServiceJson } from "../../specs/engine-types.ts";
import { type Cli, warn } from "../cli.ts";
import type { FlagSpec } from "../flag.ts";
import { formatPlan } from "../output/plan.ts";
import { renderTable } from "../output/table.ts";

export const dryRunFlag: FlagSpec = {
  name: "dry-run",
  kind: "bool",
  help: "Show where the tasks would be placed, without creating the service",
};

export const updateDryRunFlag: FlagSpec = {
  ...dryRunFlag,
  help: "Show which tasks would change, without updating the service",
};

/** Prints the plan of an update. Returns exit code 1 if any new task would fit on no node. */
export async function showUpdatePlan(
  cli: Cli,
  { ID, PreviousSpec }: ServiceJson,
  spec: ServiceJson["Spec"],
  isRollback: boolean,
): Promise<number> {
  const path = `/shoal/v1/services/${ID}/plan${isRollback ? "?rollback=previous" : ""}`;
  // A manager of an earlier release ignores the parameter, and plans an update to the body.
  const body = isRollback ? (PreviousSpec ?? spec) : spec;
  const plan = await cli.engine().unversionedJson<PlanJson>("POST", path, { body });
  cli.out.write(formatPlan(plan, false));
  return plan.Fits ? 0 : 1;
}

/** Prints the predicted placement. Returns exit code 1 if any task would stay pending. */
export async function showDryRun(cli: Cli, spec: ServiceJson["Spec"]): Promise<number> {
  const {
    Nodes: nodes,
    Waiting: waiting,
    Warnings: warnings,
  } = await cli
    .engine()
    .unversionedJson<PlacementPreviewJson>("POST", "/shoal/v1/placement/trial", { body: spec });
  const name = spec.Name || "dry run";
  // Only a dry run loads the labels of all features.
  const { bodyLabelWarnings } = await import("../../features/stacks/files/label-warnings.ts");
  // A manager of an earlier release returns no warnings.
  for (const warning of warnings ?? [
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

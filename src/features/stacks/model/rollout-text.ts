/** The texts about atomic deployments that the CLI and the dashboard share. */
import type { PhaseName } from "./deployment.ts";
import type { SnapshotJson } from "./stack-plan.ts";

/** The phases that do the work, in their order. */
export const phaseTexts: readonly (readonly [PhaseName, string])[] = [
  ["images", "Pulling images"],
  ["backup", "Backing up volumes"],
  ["steps", "Running release steps"],
  ["update", "Updating services"],
];

/** Returns the lines that tell how to restore the data of before a deployment. */
export function describeSnapshots(snapshots: readonly SnapshotJson[]): string[] {
  return snapshots.flatMap(({ Volume, ID, Revision }) => [
    `Only if the data of volume ${Volume} is damaged, return it to before revision ${Revision}, which discards all writes since:`,
    `  shoal volume restore --at ${ID.slice(0, 8)} ${Volume}`,
  ]);
}

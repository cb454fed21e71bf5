/**
 * The record of an upgrade. It is a label of a config, because the managers of every release can
 * store that, and refuse a second config of the same name and a write that is based on an old version.
 */
import type { Labels } from "../../../model/stored.ts";
import type { Shortfalls } from "./shortfalls.ts";

export const upgradeConfigName = "shoal-upgrade";
/** Marks the jobs of an upgrade. Its value is the mode of the job. */
export const upgradeJobLabel = "com.shoal.upgrade";
/** The key has no `shoal.` prefix, because a release warns of such labels that it does not know. */
const recordLabel = "upgrade";

/** Later releases may only add fields, because the two releases of an upgrade share the record. */
export interface UpgradeRecord {
  /** The version that is being installed. */
  readonly version: string;
  /** Identifies the command that owns the record. It is null after that command has ended. */
  readonly runId: string | null;
  /** Increases while the command runs, which shows other commands that it is alive. */
  readonly heartbeat: number;
  /** The node that the upgrade has reached, or null before the first one. */
  readonly node: UpgradedNode | null;
  /** Why the upgrade has stopped at that node. */
  readonly failure: string | null;
}

export interface UpgradedNode {
  readonly id: string;
  readonly hostname: string;
  readonly shortfalls: Shortfalls;
  /** False from the start of the installation until the node has come back well. */
  readonly isDone: boolean;
}

export function toUpgradeLabels(record: UpgradeRecord): Labels {
  return { [recordLabel]: JSON.stringify(record) };
}

/** Returns null if the labels are not those of an upgrade. A config of a stack never is. */
export function readUpgradeRecord(labels: Labels): UpgradeRecord | null {
  if (Object.keys(labels).some((key) => key.startsWith("com.docker.stack."))) return null;
  try {
    const record = JSON.parse(labels[recordLabel] ?? "null") as UpgradeRecord | null;
    return record !== null && isWellFormed(record) ? record : null;
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
}

function isWellFormed({ version, node, failure }: UpgradeRecord): boolean {
  const isText = (value: unknown) => typeof value === "string";
  const hasNode = isText(node?.id) && isText(node?.hostname) && node?.shortfalls instanceof Object;
  return isText(version) && (failure === null || isText(failure)) && (node === null || hasNode);
}

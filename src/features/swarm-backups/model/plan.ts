/** What a restore of the whole swarm reads and where it puts it. It is fixed before a server changes. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { Labels } from "../../../model/stored.ts";
import { parseBackupRepository } from "../../volumes/model/backup-repository.ts";
import type { BackupSnapshot } from "../../volumes/model/backup-snapshot.ts";

/** A server of the new swarm. */
export interface TargetServer {
  readonly hostname: string;
  readonly address: string;
  readonly role: "manager" | "worker";
  /** The free space of its data root. */
  readonly freeBytes: number;
  /** False if the repository is a directory that the server does not have. */
  readonly reachesRepository: boolean;
}

export interface SurveyRequest {
  /** The content of the repository's file, in base64. */
  readonly file: string;
  /** The first one becomes the first manager. */
  readonly servers: readonly TargetServer[];
  /** True unless the operator has chosen the number of managers. */
  readonly mayChangeRoles?: boolean;
  /** The IDs of the snapshots to take in place of the newest ones. */
  readonly at: readonly string[];
  /** The volumes and images to leave out. */
  readonly without: readonly string[];
  readonly isDrill: boolean;
}

export interface Survey {
  /** Null if the repository has no usable backup. */
  readonly plan: RestorePlan | null;
  /** Nothing may be changed unless this is empty. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

export interface RestorePlan {
  /** Tells whether a later command is a repetition. */
  readonly request: string;
  readonly clusterId: string;
  readonly dataPathPort: number;
  readonly hasAutolock: boolean;
  readonly isDrill: boolean;
  /** True if only the first server becomes a manager, because some services need a worker. */
  readonly hasOneManager: boolean;
  readonly state: PlannedSnapshot;
  /** In the order of loading, so that each tag ends on its current image. */
  readonly images: readonly (PlannedSnapshot & { readonly name: string })[];
  readonly volumes: readonly PlannedVolume[];
  /** The volumes whose data does not come back. */
  readonly lostVolumes: readonly { readonly name: string; readonly reason: string }[];
  /** The labels that the servers inherit from the lost nodes. */
  readonly nodeLabels: readonly { readonly hostname: string; readonly labels: Labels }[];
}

export interface PlannedSnapshot {
  readonly id: string;
  readonly time: InstantMs;
  readonly sizeBytes: number;
}

export interface PlannedVolume {
  readonly name: string;
  readonly secretId: string;
  readonly snapshot: BackupSnapshot;
  /** The lineage after the restore. If absent, the volume keeps its own. */
  readonly lineage?: string | undefined;
  /** Null if no server meets the constraints of its services. */
  readonly hostname: string | null;
}

/** Returns the same text for the same repository and options. It contains no credentials. */
export function describeRequest({
  file,
  at,
  without,
  isDrill,
}: Omit<SurveyRequest, "servers">): string {
  const location = parseBackupRepository("", file).variables["RESTIC_REPOSITORY"];
  return JSON.stringify([
    location?.replace(/\/\/[^/]*@/, "//"),
    at.toSorted(),
    without.toSorted(),
    isDrill,
  ]);
}

type Fields = Readonly<Record<string, unknown>>;

/** Checks what the daemon stores or passes to restic. */
export function isRestorePlan(value: unknown): value is RestorePlan {
  const isVolume = ({ name, secretId, snapshot, hostname }: Fields) =>
    [name, secretId, hostname ?? ""].every(isText) && isSnapshot(snapshot);
  const isLabelled = ({ hostname, labels }: Fields) =>
    isText(hostname) && isFields(labels) && Object.values(labels).every(isText);
  return (
    isFields(value) &&
    [value["request"], value["clusterId"]].every(isText) &&
    typeof value["isDrill"] === "boolean" &&
    isSnapshot(value["state"]) &&
    isListOf(value["images"], isPlannedImage) &&
    isListOf(value["volumes"], isVolume) &&
    isListOf(value["lostVolumes"], ({ name, reason }) => isText(name) && isText(reason)) &&
    isListOf(value["nodeLabels"], isLabelled)
  );
}

export function isPlannedImage(value: unknown): value is RestorePlan["images"][number] {
  return isFields(value) && isSnapshot(value) && isText(value["name"]);
}

function isSnapshot(value: unknown): boolean {
  if (!isFields(value) || !isText(value["id"]) || !/^[0-9a-f]{64}$/.test(value["id"])) return false;
  return typeof value["time"] === "number" && !Number.isNaN(new Date(value["time"]).getTime());
}

function isListOf(value: unknown, isValid: (item: Fields) => boolean): boolean {
  return Array.isArray(value) && value.every((item) => isFields(item) && isValid(item));
}

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}

function isText(value: unknown): value is string {
  return typeof value === "string";
}

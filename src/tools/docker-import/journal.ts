/** The durable record of an import. Each step is recorded before it is performed. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { pathExists } from "../../io/files/own-files.ts";
import { failure } from "../../lib/errors.ts";
import type { ServiceSpecJson } from "../../specs/engine-types.ts";
import type { Choices, GroupPlan } from "./plan/types.ts";

/**
 * A switch passes through the first four phases, and going back through the last three. Shoal may
 * run the group only in `starting-shoal`, `switched` and `stopping-shoal`.
 */
export type Phase =
  | "sharing-volumes"
  | "stopping-docker"
  | "starting-shoal"
  | "switched"
  | "stopping-shoal"
  | "starting-docker"
  | "cleaning-up";

export interface GroupRecord {
  phase: Phase;
  plan: GroupPlan;
  /** The specs with which the services are created in Shoal, by name. */
  readonly specs: Readonly<Record<string, ServiceSpecJson>>;
  /** The specs that Shoal returned after the switch. They reveal later changes. */
  switchedSpecs?: Readonly<Record<string, ServiceSpecJson>>;
  /** The state to restore after `finish` has stopped the group to copy its volumes. */
  stoppedForCopy?: GroupPlan | undefined;
  /** The state to restore if `back` cannot confirm that the group has stopped in Shoal. */
  stoppedForBack?: GroupPlan | undefined;
  /** Set once the group's volumes have been handed over. It lists those that remain links. */
  linkedVolumes?: readonly string[];
}

/** How the nodes and their engines are reached. */
export interface Access {
  readonly ssh: string;
  /** The SSH destinations by node name. The default is root at the node's address. */
  readonly destinations: Readonly<Record<string, string>>;
  /** Whether the agent is started with sudo on the other nodes. */
  readonly usesSudo?: boolean;
  readonly dockerSocket: string;
  readonly shoalSocket: string;
}

export interface NodeRecord {
  readonly name: string;
  readonly address: string;
  readonly isLocal: boolean;
  /** The node's ID in Docker's swarm. It is empty on a host without a swarm. */
  readonly dockerId: string;
  shoalId?: string | undefined;
}

export interface Journal {
  readonly format: 1;
  readonly id: string;
  stage: "new" | "prepared" | "moving-volumes" | "leaving" | "finished";
  access?: Access;
  choices?: Choices;
  /** The ID of Docker's swarm. */
  clusterId?: string;
  nodes: NodeRecord[];
  /** Docker's ID of each network, config and secret that the import creates, by `objectKey`. */
  readonly objects: Record<string, string>;
  /** Shoal's IDs of these objects. Only they may be removed when Docker's original is replaced. */
  readonly createdIds: string[];
  /** Shoal's ID of each copied image, by `NODE/ID` in Docker. They differ with the containerd store. */
  images?: Record<string, string>;
  groups: GroupRecord[];
  /** The specs of the services that were not imported, which Docker discards with its swarm. */
  leftBehind?: readonly ServiceSpecJson[];
}

export type ObjectKind = "network" | "config" | "secret";

/** Returns true if a command has stopped the group in one engine and not seen it run in either. */
export function mayBeStopped({ phase, stoppedForCopy }: GroupRecord): boolean {
  return (
    stoppedForCopy !== undefined || !["sharing-volumes", "switched", "cleaning-up"].includes(phase)
  );
}

export function objectKey(kind: ObjectKind, name: string, node: string | null = null): string {
  return node === null ? `${kind}/${name}` : `${kind}/${name}/${node}`;
}

export function journalPath(directory: string): string {
  return join(directory, "journal.json");
}

/** Returns a new journal, without writing it, if the directory has none. */
export async function readJournal(directory: string): Promise<Journal> {
  const path = journalPath(directory);
  if (!(await pathExists(path))) {
    const id = randomBytes(6).toString("hex");
    return { format: 1, id, stage: "new", nodes: [], objects: {}, createdIds: [], groups: [] };
  }
  const journal = (await readChecked(path)) as Journal;
  if (journal.format === 1) return journal;
  throw failure("invalid", `cannot read ${path}: a newer version of Shoal wrote it; use that one`);
}

export async function writeJournal(directory: string, journal: Journal): Promise<void> {
  await makeDirectories(directory, 0o700);
  await writeChecked(journalPath(directory), journal);
}

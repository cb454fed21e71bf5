/** Decides which snapshot a user's restore reads, and explains the choices if that is not evident. */
import { command, joinAdvice, say } from "../../../../lib/advice.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { findVolume } from "../../../../manager/common/task-volumes.ts";
import type { View } from "../../../../store/types.ts";
import {
  forkLineage,
  lineageAfterRestore,
  type RelatedSnapshot,
  relateSnapshots,
  type SnapshotRelation,
} from "../../model/backup-history.ts";
import { selectSnapshot } from "../../model/backup-selection.ts";
import type { BackupSnapshot } from "../../model/backup-snapshot.ts";
import { restoreChoicesMax } from "./limits.ts";
import { getBackupOwner, getSwarmIdentity } from "./owner.ts";

/** The options of `shoal volume restore`. */
export interface RestoreOptions {
  readonly at: string | InstantMs | null;
  readonly as: string | null;
  readonly node: string | null;
  readonly secret: string | null;
  readonly isVerification?: boolean;
  /** Set for a user who may read only some snapshots. The others can still make a choice necessary. */
  readonly limits?: { readonly allowsSnapshot: (snapshot: RelatedSnapshot) => boolean };
}

const relationTexts: Readonly<Record<SnapshotRelation, string>> = {
  current: "the current data",
  earlier: "earlier data",
  "other-swarm": "the data of another swarm",
  unknown: "unknown data",
};

/** Relates the snapshots under a name to the volume that has it now. */
export function relateToVolume(
  view: View,
  name: string,
  snapshots: readonly BackupSnapshot[],
): readonly RelatedSnapshot[] {
  const volume = findVolume(view, name);
  const owner = volume === undefined ? null : getBackupOwner(volume, view);
  return relateSnapshots(snapshots, getSwarmIdentity(view), owner);
}

/** Throws if no snapshot matches. If several may be meant, the error has the command for each. */
export function chooseSnapshot(
  view: View,
  name: string,
  snapshots: readonly RelatedSnapshot[],
  options: RestoreOptions,
  now: InstantMs,
): RelatedSnapshot {
  const hasVolume = findVolume(view, name)?.nodeId != null;
  const query = { at: options.at, swarm: getSwarmIdentity(view), hasVolume, now };
  const selection = selectSnapshot(snapshots, query);
  const mayRead = options.limits?.allowsSnapshot ?? (() => true);
  if (selection.kind === "selected" && mayRead(selection.snapshot)) return selection.snapshot;
  const subject = `cannot ${options.isVerification ? "verify" : "restore"} volume ${name}`;
  const listCommand = command("volume snapshots", name, {
    rest: listFlags(options, "node", "secret"),
  });
  const choices = selection.kind === "ambiguous" ? selection.choices.filter(mayRead) : [];
  if (selection.kind !== "ambiguous" || choices.length === 0) {
    const noun = options.limits === undefined ? "snapshot" : "snapshot that the user may read";
    const reason = snapshots.some(mayRead)
      ? say`no ${noun} matches; ${listCommand} lists them`
      : `the repository has no ${noun} under this name`;
    throw failure("not-found", say`${subject}: ${reason}`);
  }
  const flags = listFlags(options, "as", "node", "secret");
  if (options.isVerification) flags.push("--verify");
  const commands = choices
    .slice(0, restoreChoicesMax)
    .map(
      (choice) =>
        say`${command("volume restore", name, { rest: [...flags, "--at", shortenId(choice.id)] })} for ${describe(choice)}`,
    );
  const advice = say`run ${joinAdvice(commands, ", or ")}; ${listCommand} lists the others`;
  throw failure("failed-precondition", say`${subject}: ${selection.reason}; ${advice}`);
}

/** Returns the lineage of the volume `name` after a restore, or undefined if it keeps its own. */
export function chooseLineage(
  snapshot: RelatedSnapshot,
  sourceName: string,
  name: string,
): string | undefined {
  return name === sourceName ? lineageAfterRestore(snapshot) : forkLineage(snapshot);
}

/** Returns the stack of a volume that an admin's restore creates, if the snapshot determines it. */
export function chooseStack(
  { origin }: BackupSnapshot,
  sourceName: string,
  name: string,
): string | undefined {
  const stack = origin?.stack ?? undefined;
  return name === sourceName || (stack && name.startsWith(`${stack}_`)) ? stack : undefined;
}

function listFlags(
  options: RestoreOptions,
  ...names: readonly ("as" | "node" | "secret")[]
): string[] {
  return names.flatMap((name) => (options[name] === null ? [] : [`--${name}`, options[name]]));
}

function shortenId(id: string): string {
  return id.slice(0, 8);
}

function describe({ time, sizeBytes, relation }: RelatedSnapshot): string {
  const size = sizeBytes === null ? "" : `, ${sizeBytes} bytes`;
  return `${relationTexts[relation]} (${new Date(time).toISOString().replace(/\.\d+/, "")}${size})`;
}

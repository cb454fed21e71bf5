/** `shoal volume backup`, `snapshots` and `restore`. */

import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { listFormatFlag, quietFlag } from "../../../cli/common-flags.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { humanSize, timeAgo } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { parseTimestamp } from "../../../specs/values.ts";
import type {
  ManagedVolumeJson,
  SnapshotJson,
  StartedTransferJson,
} from "../model/volume-types.ts";
import {
  getVolume,
  volumePath,
  waitForTransfer,
  warnAboutMissingSteps,
  warnAboutOldWriter,
  watchVolume,
} from "./volume-transfer.ts";

/** The number of digits with which restic abbreviates the ID of a snapshot. */
const shortIdDigits = 8;

const originTexts: Partial<Record<NonNullable<SnapshotJson["Data"]>, string>> = {
  earlier: ", which is of earlier data under this name",
  "other-swarm": ", which another swarm has taken",
};

const detachFlag: FlagSpec = {
  name: "detach",
  short: "d",
  kind: "bool",
  help: "Exit immediately instead of waiting for the result",
};
const secretFlag: FlagSpec = {
  name: "secret",
  kind: "string",
  help: "Secret that describes the repository (default: the one in the label shoal.backup)",
};

export const backup: CommandSpec = {
  name: "backup",
  usage: "[OPTIONS] VOLUME",
  summary: "Back up a volume now",
  arguments: [1, 1],
  flags: [detachFlag],
  run: async ({ cli, args: [name = ""], flags }) => {
    const { JobID: jobId } = await cli
      .engine()
      .unversionedJson<{ JobID: string }>("POST", volumePath(name, "backup"));
    if (flags.isEnabled("detach")) printLine(cli, name);
    else await waitForBackup(cli, name, jobId);
    return 0;
  },
};

export const snapshots: CommandSpec = {
  name: "snapshots",
  usage: "[OPTIONS] VOLUME",
  summary: "List the backups of a volume",
  arguments: [1, 1],
  flags: [
    listFormatFlag,
    { name: "node", kind: "string", help: "Node that reads the repository" },
    quietFlag("Only display snapshot IDs"),
    secretFlag,
  ],
  run: async ({ cli, args: [name = ""], flags }) => {
    const query = { node: flags.text("node") ?? "", secret: flags.text("secret") ?? "" };
    const list = await cli
      .engine()
      .unversionedJson<SnapshotJson[]>("GET", volumePath(name, "snapshots"), { query });
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    cli.out.write(renderList(layout(cli.now()), list, format));
    if (list.length === 0 && format.format === null && !format.quiet)
      warn(cli, escapeLine(`the repository has no snapshot under the name ${name}`));
    return 0;
  },
};

export const restore: CommandSpec = {
  name: "restore",
  usage: "[OPTIONS] VOLUME",
  summary: "Restore a volume from a backup; its current data is kept under another name",
  arguments: [1, 1],
  flags: [
    { name: "as", kind: "string", help: "Restore into the volume with this name" },
    {
      name: "at",
      kind: "string",
      help: 'Snapshot ID, or the latest time of the snapshot (e.g. "2026-01-02T13:23:37Z" or "2h")',
    },
    detachFlag,
    { name: "node", kind: "string", help: "Node that receives the volume" },
    secretFlag,
    {
      name: "verify",
      kind: "bool",
      help: "Only check that the snapshot restores, in scratch space on the volume's node",
    },
  ],
  run: async ({ cli, args: [source = ""], flags }) => {
    for (const flag of ["as", "at", "node", "secret"]) {
      if (flags.text(flag) === "") throw failure("invalid", `--${flag} must not be empty`);
    }
    if (flags.isEnabled("verify")) return await verify(cli, source, flags);
    const name = flags.text("as") ?? source;
    const query = {
      ...toSnapshotQuery(flags.text("at"), cli.now()),
      as: flags.text("as") ?? "",
      node: flags.text("node") ?? "",
      secret: flags.text("secret") ?? "",
    };
    const replaced = await getVolume(cli, name).catch(() => null);
    const started = await startJob<StartedTransferJson>(cli, source, "restore", query);
    printLine(cli, `restoring ${describeSnapshot(started.Snapshot)}`);
    if (replaced !== null && replaced.State !== "ready" && replaced.Node !== "") {
      warn(
        cli,
        escapeLine(
          `this gives up the writes that volume ${name} had on ${replaced.Node} after that time`,
        ),
      );
    }
    warnAboutOldWriter(cli, replaced);
    if (replaced?.State === "ready") {
      const effect = `its tasks restart, and its current data becomes a kept copy on ${replaced.Node}`;
      warn(cli, escapeLine(`this replaces volume ${name}: ${effect}`));
    }
    if (flags.isEnabled("detach")) return 0;
    const restored = await waitForTransfer(cli, name, started);
    printLine(cli, escapeLine(`volume ${name} is restored on ${restored.Node}`));
    warnAboutMissingSteps(cli, restored);
    return 0;
  },
};

/** Returns the text for the column LAST BACKUP of `shoal volume ls`. */
export function describeLastBackup({ Backup }: ManagedVolumeJson, nowMs: number): string {
  if (Backup === null) return "";
  const age = Backup.Last === null ? "never" : timeAgo(Backup.Last.Snapshot.Time, nowMs);
  if (Backup.Secret === "") return `${age} (backups off)`;
  if (Backup.Job?.Kind === "backup") return `${age} (running)`;
  if (Backup.Failure !== null) return `${age} (failing)`;
  if (Backup.Last?.OtherRepository === true) return `${age} (other repository)`;
  return Backup.CheckFailed === true ? `${age} (check failed)` : age;
}

async function verify(cli: Cli, name: string, flags: Flags): Promise<number> {
  const conflicting = ["as", "node", "secret"].find((flag) => flags.text(flag) !== null);
  if (conflicting !== undefined) {
    const reason = "it uses the volume's own node and repository, and creates no volume";
    throw failure("invalid", `--verify cannot be combined with --${conflicting}: ${reason}`);
  }
  const query = toSnapshotQuery(flags.text("at"), cli.now());
  const started = await startJob<{ JobID: string }>(cli, name, "verify", query);
  const { JobID: jobId, Snapshot: snapshot } = started;
  printLine(cli, `verifying ${describeSnapshot(snapshot)}`);
  if (flags.isEnabled("detach")) return 0;
  const state = await waitForJob(cli, name, jobId, `verifying volume ${name}`);
  const subject = `snapshot ${snapshot.ID.slice(0, shortIdDigits)} of volume ${name}`;
  if (state?.Verification?.JobID !== jobId) {
    const aborted = state?.AbortedVerification;
    const reason = aborted?.JobID === jobId ? aborted.Reason : "it was canceled";
    throw failure("failed-precondition", escapeLine(`${subject} could not be verified: ${reason}`));
  }
  const { Error: error } = state.Verification;
  if (error !== "")
    throw failure("failed-precondition", escapeLine(`${subject} does not restore: ${error}`));
  printLine(cli, `${subject} restores without errors`);
  return 0;
}

/** The manager first lists the snapshots, and starts nothing if Ctrl-C closes the connection meanwhile. */
async function startJob<T>(
  cli: Cli,
  name: string,
  operation: "restore" | "verify",
  query: Record<string, string>,
): Promise<T & { readonly Snapshot: SnapshotJson }> {
  const { signal } = cli;
  try {
    return await cli
      .engine()
      .unversionedJson("POST", volumePath(name, operation), { query, signal });
  } catch (error) {
    if (signal.aborted)
      warn(cli, 'canceled, unless it had just started; "shoal volume ls" shows that');
    throw error;
  }
}

/** Unix seconds have 10 digits, so they are not mistaken for an abbreviated ID. */
function toSnapshotQuery(at: string | null, nowMs: number): Record<string, string> {
  if (at === null || at === "latest") return {};
  if (/^[0-9a-f]{8,64}$/.test(at) && !/^\d{9,11}$/.test(at)) return { snapshot: at };
  return { until: parseTimestamp(at.replace(" ", "T"), nowMs) };
}

async function waitForBackup(cli: Cli, name: string, jobId: string): Promise<void> {
  const state = await waitForJob(cli, name, jobId, `backing up volume ${name}`);
  if (state?.Last?.JobID !== jobId) {
    const reason = state?.Failure?.JobID === jobId ? state.Failure.Reason : "it was canceled";
    throw failure("failed-precondition", escapeLine(`backing up volume ${name} failed: ${reason}`));
  }
  printLine(cli, `created ${describeSnapshot(state.Last.Snapshot)}`);
  if (state.Last.Warning !== "") warn(cli, escapeLine(state.Last.Warning));
}

/** Resolves with the state of the volume's backups once the job has ended. */
async function waitForJob(cli: Cli, name: string, jobId: string, subject: string) {
  const isDone = ({ Backup }: ManagedVolumeJson) =>
    ![Backup?.QueuedJobID, Backup?.QueuedVerificationID, Backup?.Job?.ID].includes(jobId);
  const describe = (volume: ManagedVolumeJson) => describeProgress(volume, jobId, subject);
  return (await watchVolume(cli, name, isDone, describe)).Backup;
}

function describeProgress({ Backup }: ManagedVolumeJson, jobId: string, subject: string): string {
  const job = Backup?.Job;
  // The leader starts a queued job within moments, unless the repository is in use.
  if (job?.ID !== jobId) return `${subject}: queued`;
  if (job.Locked === true) return `${subject}: waiting for the lock of another restic process`;
  if (job.Phase === "stopping") return `${subject}: stopping its tasks`;
  if (job.BytesTotal === 0) return subject;
  return `${subject}: ${humanSize(job.BytesDone)} of ${humanSize(job.BytesTotal)}`;
}

function describeSnapshot({ ID, Time, Size, Data }: SnapshotJson): string {
  const size = Size === null ? "" : ` (${humanSize(Size)})`;
  const origin = (Data && originTexts[Data]) ?? "";
  return `snapshot ${ID.slice(0, shortIdDigits)} of ${toWholeSeconds(Time)}${size}${origin}`;
}

function toWholeSeconds(time: string): string {
  return time.replace(/\.\d+/, "");
}

function layout(nowMs: number): ListLayout<SnapshotJson> {
  return {
    columns: {
      ID: { header: "ID", value: ({ ID }) => ID.slice(0, shortIdDigits) },
      Time: { header: "TIME", value: ({ Time }) => toWholeSeconds(Time) },
      Created: { header: "CREATED", value: ({ Time }) => timeAgo(Time, nowMs) },
      Size: { header: "SIZE", value: ({ Size }) => (Size === null ? "" : humanSize(Size)) },
      Mode: { header: "MODE", value: ({ Mode }) => Mode },
      Data: { header: "DATA", value: ({ Data }) => Data ?? "unknown" },
      Lineage: { header: "LINEAGE", value: ({ Lineage }) => Lineage ?? "" },
      Stack: { header: "STACK", value: ({ Stack }) => Stack ?? "" },
      Swarm: { header: "SWARM", value: ({ Swarm }) => Swarm ?? "" },
    },
    table: ["ID", "Time", "Created", "Size", "Mode", "Data", "Lineage"],
    quiet: "ID",
  };
}

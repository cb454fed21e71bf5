/** Runs the host's restic, version 0.14 or later, on one repository. */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import {
  nullUnlessBlocked,
  readdir,
  requireResponsive,
} from "../../../../io/user-paths/user-paths.ts";
import type { Clock } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import type { Proxies } from "../../../../model/proxies.ts";
import type { BackupRepository } from "../../model/backup-repository.ts";
import type { BackupProgress } from "../../model/backup-snapshot.ts";
import type { CheckedPart } from "../../model/volume-backup.ts";
import type { OnActivity } from "../backup-store.ts";
import { type ConfinedCommand, confinedRoot, dataName, runConfined } from "./confined-process.ts";
import type { BackupTimeouts } from "./limits.ts";
import { repositoryEnvironment, repositoryOptions } from "./restic-command.ts";
import { hasResticProblem, ResticError } from "./restic-errors.ts";
import { readIoCounters } from "./stall-watch.ts";
import { VanishedFiles } from "./vanished-files.ts";

/** The number of snapshots that one command removes, which limits its command line. */
const forgottenIdsMax = 1_000;
const progressIntervalMs = 1_000;
/** The first and the longest delay before a command is repeated in a locked repository. */
const lockRetryMs = 1_000;
const lockRetryMsMax = 30_000;
/** The entries that a directory may have before a repository is created in it. */
const repositoryEntries = ["data", "index", "keys", "locks", "snapshots", "lost+found"];

export interface ResticOptions {
  readonly repository: BackupRepository;
  /** The directory for restic's cache and temporary files, which are encrypted. */
  readonly workDirectory: string;
  readonly program: string;
  readonly corePath: string;
  readonly proxies: Proxies;
  readonly timeouts: BackupTimeouts;
  readonly onActivity: OnActivity;
  /** If absent, the host's time is trusted. */
  readonly clock?: Clock | undefined;
}

export interface ResticSnapshot {
  readonly id: string;
  readonly time: string;
  readonly hostname?: string;
  readonly tags?: readonly string[];
  /** The ID that the snapshot had before its tags were changed. */
  readonly original?: string;
}

export interface ResticListing {
  readonly all: readonly ResticSnapshot[];
  /** True if restic has skipped a snapshot that it could not read. */
  readonly isPartial: boolean;
}

export interface ResticBackupRequest {
  readonly directory: string;
  readonly host: string;
  readonly tags: readonly string[];
  /** The snapshot from which unchanged files are taken. If null, all files are read. */
  readonly parentId: string | null;
  /** The files that the snapshot may lack. */
  readonly mayLack: "none" | "deleted" | "any";
  /** If true, containers are waiting, so the backup waits only briefly for an exclusive lock. */
  readonly isUrgent: boolean;
  readonly onProgress: (progress: BackupProgress) => void;
}

export interface ResticStreamRequest {
  readonly host: string;
  /** The name of the file in the snapshot. */
  readonly name: string;
  readonly tags: readonly string[];
  /** Returns the content. It is called again for each attempt. */
  readonly open: () => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface ResticRestoreRequest {
  readonly id: string;
  readonly directory: string;
  /** If false, the metadata is read from the repository too. */
  readonly usesCache: boolean;
  readonly onBytesDone: (bytes: number) => void;
}

type RunOptions = Omit<ConfinedCommand, "argv" | "env">;

export class Restic {
  readonly #options: ResticOptions;

  constructor(options: ResticOptions) {
    this.#options = options;
  }

  /** Returns true if restic is older than version 0.`minor`. */
  async isOlderThan(minor: number, signal: AbortSignal): Promise<boolean> {
    let output = "";
    await this.#run(["version"], { signal, onLine: (line) => (output ||= line) });
    return Number(/^restic 0\.(\d+)/.exec(output)?.[1]) < minor;
  }

  async init(signal: AbortSignal): Promise<void> {
    const { location } = this.#options.repository;
    if (location.kind === "directory") {
      const entries = (await readdir(location.path).catch(nullUnlessBlocked)) ?? [];
      if (entries.some((entry) => !repositoryEntries.includes(entry))) {
        throw failure(
          "failed-precondition",
          `creating a repository in ${location.path}: the directory contains other files; use an empty directory`,
        );
      }
    }
    await this.#run(["init"], { signal });
  }

  /** Lists the snapshots of a host, oldest first. It works in a locked repository. */
  async snapshots(host: string | null, signal: AbortSignal): Promise<ResticListing> {
    const abort = new AbortController();
    let attempts = 0;
    // restic 0.18 retries for 15 minutes, even if the bucket does not exist or the keys are wrong.
    const onErrorLine = (line: string) => {
      const cause = /^Stat\(<config\/>\) returned error.*?: (.*)/.exec(line)?.[1];
      if (cause !== undefined && ++attempts > 1)
        abort.abort(`unable to open config file: ${cause}`);
    };
    let lastLine = "";
    const filter = host === null ? [] : [`--host=${host}`];
    const errorOutput = await this.#run(["snapshots", "--json", "--no-lock", ...filter], {
      signal: AbortSignal.any([signal, abort.signal]),
      timeoutMs: this.#options.timeouts.listMs,
      onLine: (line) => (lastLine = line || lastLine),
      onErrorLine,
    });
    const snapshots: ResticSnapshot[] | null = JSON.parse(lastLine);
    const all = (snapshots ?? []).sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
    return { all, isPartial: /could not load|Ignoring/.test(errorOutput) };
  }

  /** Returns the IDs of all snapshots, without reading any of them. */
  async listSnapshotIds(signal: AbortSignal): Promise<ReadonlySet<string>> {
    const ids = new Set<string>();
    await this.#run(["list", "snapshots", "--no-lock"], {
      signal,
      timeoutMs: this.#options.timeouts.listMs,
      onLine: (line) => void ids.add(line),
    });
    return ids;
  }

  /** Creates a snapshot. Returns its ID, which restic 0.14 abbreviates, and its size. */
  async backup(request: ResticBackupRequest, signal: AbortSignal): Promise<BackupSummary> {
    const { directory, host, tags, parentId, mayLack, isUrgent, onProgress } = request;
    const parent = parentId === null ? "--force" : `--parent=${parentId}`;
    const args = [
      "backup",
      "--json",
      `--host=${host}`,
      `--tag=${tags.join(",")}`,
      parent,
      ...this.#getTimeOptions(),
      dataName,
    ];
    const summary = { id: "", sizeBytes: 0 };
    const onLine = (line: string) => {
      const message = parseMessage(line);
      if (message.message_type === "status") {
        onProgress({ bytesDone: message.bytes_done ?? 0, bytesTotal: message.total_bytes ?? 0 });
      } else if (message.message_type === "summary") {
        summary.id = message.snapshot_id ?? "";
        summary.sizeBytes = message.total_bytes_processed ?? 0;
      }
    };
    const vanished = new VanishedFiles();
    const onErrorLine = (line: string) => vanished.note(line);
    const mount = { directory, access: "ro", corePath: this.#options.corePath } as const;
    const { sharedLockMs, exclusiveLockMs } = this.#options.timeouts;
    const waitMs = isUrgent ? sharedLockMs : exclusiveLockMs;
    try {
      await this.#runWithLock(args, { signal, onLine, onErrorLine, mount }, waitMs);
    } catch (error) {
      if (mayLack === "none" || !hasResticProblem(error, "incomplete")) throw error;
      if (mayLack === "deleted" && !(await vanished.explainAllErrors(directory))) throw error;
    }
    if (summary.id === "") throw failure("internal", "restic backup did not report a snapshot");
    return summary;
  }

  /** Creates a snapshot that contains only a text. It needs no exclusive lock. */
  async writeNote(
    host: string,
    tags: readonly string[],
    text: string,
    signal: AbortSignal,
  ): Promise<void> {
    const args = ["backup", `--host=${host}`, `--tag=${tags.join(",")}`, "--force", "--stdin"];
    const waitMs = this.#options.timeouts.exclusiveLockMs;
    await this.#runWithLock([...args, "--stdin-filename=README"], { signal, input: text }, waitMs);
  }

  /** Creates a snapshot of one file, and returns its ID, which restic 0.14 abbreviates. */
  async backupStream(
    { host, name, tags, open }: ResticStreamRequest,
    signal: AbortSignal,
  ): Promise<string> {
    const args = [
      "backup",
      "--json",
      `--host=${host}`,
      `--tag=${tags.join(",")}`,
      ...this.#getTimeOptions(),
    ];
    let id = "";
    const onLine = (line: string) => (id = parseMessage(line).snapshot_id ?? id);
    await this.#runWithLock(
      [...args, "--force", "--stdin", `--stdin-filename=${name}`],
      { signal, onLine, input: open },
      this.#options.timeouts.exclusiveLockMs,
    );
    if (id === "") throw failure("internal", "restic backup did not report a snapshot");
    return id;
  }

  /** Lists a path of a snapshot and its direct entries, until `onLine` returns false. */
  async list(
    id: string,
    path: string,
    format: "--json" | "--long",
    signal: AbortSignal,
    onLine: (line: string) => boolean,
  ): Promise<void> {
    const done = new AbortController();
    await this.#run(["ls", "--no-lock", format, id, path], {
      signal: AbortSignal.any([signal, done.signal]),
      onLine(line) {
        if (!done.signal.aborted && !onLine(line)) done.abort();
      },
    }).catch((error: unknown) => {
      if (!done.signal.aborted) throw error;
    });
  }

  /** Reads a file of a snapshot, or a directory as a tar archive. restic verifies all that it reads. */
  async dump(
    id: string,
    path: string,
    readOutput: NonNullable<RunOptions["readOutput"]>,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#run(["dump", "--no-lock", id, path], { signal, readOutput });
  }

  /** Replaces the tags of a snapshot, which changes its ID. It fails if any other lock exists. */
  async setTags(id: string, tags: readonly string[], signal: AbortSignal): Promise<void> {
    await this.#runWithLock(["tag", `--set=${tags.join(",")}`, id], { signal }, 0);
  }

  async forget(ids: readonly string[], signal: AbortSignal): Promise<void> {
    const { repository, timeouts } = this.#options;
    for (let start = 0; start < ids.length; start += forgottenIdsMax) {
      const args = ["forget", ...ids.slice(start, start + forgottenIdsMax)];
      const errorOutput = await this.#runWithLock(args, { signal }, timeouts.sharedLockMs);
      // Some versions exit with code 0 if the server refuses the removal.
      if (errorOutput.includes("unable to remove"))
        throw new ResticError("forget", 1, errorOutput, repository);
    }
  }

  /**
   * Checks the repository's structure, and reads a part of its data. It takes no lock, which would
   * keep other swarms from backing up for as long as it reads.
   */
  async check(part: CheckedPart | null, signal: AbortSignal): Promise<void> {
    const subset = part === null ? [] : [`--read-data-subset=${part.number}/${part.count}`];
    await this.#run(["check", "--no-lock", ...subset], { signal });
  }

  /** Deletes the data that no snapshot refers to. */
  async prune(signal: AbortSignal): Promise<void> {
    await this.#runWithLock(["prune"], { signal }, this.#options.timeouts.sharedLockMs);
  }

  /** Fills a directory from a snapshot, including its own owner and mode, and verifies the files. */
  async restore(request: ResticRestoreRequest, signal: AbortSignal): Promise<void> {
    const { id, directory, usesCache, onBytesDone } = request;
    const args = ["restore", id, "--no-lock", "--verify", `--target=${confinedRoot}`];
    if (!(await this.isOlderThan(15, signal))) args.push("--sparse");
    if (!usesCache) args.push("--no-cache");
    let timer: NodeJS.Timeout | undefined;
    // restic 0.14 reports no progress for a restore, so the kernel's counter is used.
    const onSpawn = (pid: number) => {
      timer = setInterval(async () => {
        const written = await readIoCounters(pid, "wchar").catch(() => null);
        if (written !== null && timer !== undefined) onBytesDone(written);
      }, progressIntervalMs);
    };
    const abort = new AbortController();
    // restic would go on to download all other files, and keep the disk full meanwhile.
    const onErrorLine = (line: string) => {
      if (line.includes("no space left on device")) abort.abort(line);
    };
    const limited = AbortSignal.any([signal, abort.signal]);
    const mount = { directory, access: "rw", corePath: this.#options.corePath } as const;
    try {
      await this.#run(args, { signal: limited, onSpawn, onErrorLine, mount });
    } finally {
      clearInterval(timer);
      timer = undefined;
    }
  }

  /** Runs a command that locks the repository, and repeats it while another lock is in the way. */
  async #runWithLock(
    args: readonly string[],
    options: RunOptions,
    waitMs: number,
  ): Promise<string> {
    const { signal } = options;
    const deadline = performance.now() + waitMs;
    for (let retries = 0; ; retries++) {
      try {
        return await this.#run(args, options);
      } catch (error) {
        const isOver = retries > 0 && performance.now() >= deadline;
        if (!hasResticProblem(error, "locked") || isOver) throw error;
      }
      if (retries > 0) {
        this.#options.onActivity("locked");
        await delay(Math.min(lockRetryMs * retries, lockRetryMsMax), undefined, { signal });
      }
      // Without --remove-all, restic removes only stale locks, which it recognizes by their age.
      if (this.#options.clock?.findDoubt?.()?.kind !== "offset")
        await this.#run(["unlock"], { signal });
    }
  }

  /** Gives a snapshot the time of the other nodes, if this node's clock differs from theirs. */
  #getTimeOptions(): readonly string[] {
    const { clock } = this.#options;
    const doubt = clock?.findDoubt?.();
    if (clock === undefined || doubt?.kind !== "offset") return [];
    const time = new Date(clock.now() - doubt.offsetMs).toISOString();
    return [`--time=${time.slice(0, 19).replace("T", " ")}`];
  }

  /** Returns the error output of a command that has succeeded. */
  async #run(args: readonly string[], options: RunOptions): Promise<string> {
    const { repository, workDirectory, program, proxies, timeouts, onActivity } = this.#options;
    if (repository.location.kind === "directory") await requireResponsive(repository.location.path);
    const cache = join(workDirectory, "cache");
    await makeDirectories(cache, 0o700);
    const { exitCode, errorOutput } = await runConfined({
      ...options,
      argv: [program, ...args, "--cleanup-cache", ...repositoryOptions(repository)],
      env: {
        ...repositoryEnvironment(repository, proxies),
        ...(args.some((arg) => arg.startsWith("--time=")) && { TZ: "UTC" }),
        TMPDIR: workDirectory,
        RESTIC_CACHE_DIR: cache,
        RESTIC_PROGRESS_FPS: String(1_000 / progressIntervalMs),
      },
      watch: { stallMs: timeouts.stallMs, onActivity: () => onActivity("working") },
    });
    if (exitCode === 0) return errorOutput;
    throw new ResticError(args[0] ?? "", exitCode, errorOutput, repository);
  }
}

export interface BackupSummary {
  readonly id: string;
  readonly sizeBytes: number;
}

/** The fields of restic's JSON messages that are used. */
interface ResticMessage {
  readonly message_type?: string;
  readonly bytes_done?: number;
  readonly total_bytes?: number;
  readonly snapshot_id?: string;
  readonly total_bytes_processed?: number;
}

/** restic 0.14 writes terminal control sequences before some messages. */
function parseMessage(line: string): ResticMessage {
  try {
    return JSON.parse(line.slice(line.indexOf("{")));
  } catch {
    return {};
  }
}

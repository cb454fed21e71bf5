/** Runs the host's restic, version 0.14 or later, on one repository. */
import { mkdir, readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { BackupRepository, SftpLocation } from "../../model/backup-repository.ts";
import type { BackupProgress } from "../../model/backup-snapshot.ts";
import { listDirectory } from "../files/own-files.ts";
import { type ConfinedCommand, confinedRoot, dataName, runConfined } from "./confined-process.ts";
import { hasResticProblem, ResticError } from "./restic-errors.ts";

/** The timeout for listing snapshots. */
const listTimeoutMs = 45_000;
/** How often, and at which interval, a command is retried while the repository is locked. */
const lockRetriesMax = 4;
const lockRetryMs = 2_000;
/** The number of snapshots that one command removes, which limits its command line. */
const forgottenIdsMax = 1_000;
const progressIntervalMs = 1_000;
/** The variables of the daemon's environment that restic needs to reach a server. */
const inheritedVariable = /^(?:(?:https?|no)_proxy|SSL_CERT_(?:FILE|DIR))$/i;
/** The entries that a directory may have before a repository is created in it. */
const repositoryEntries = ["data", "index", "keys", "locks", "snapshots", "lost+found"];

export interface ResticOptions {
  readonly repository: BackupRepository;
  /** The directory for restic's cache and temporary files, which are encrypted. */
  readonly workDirectory: string;
  readonly program?: string;
}

export interface ResticSnapshot {
  readonly id: string;
  readonly time: string;
  readonly tags?: readonly string[];
  /** The ID that the snapshot had before its tags were changed. */
  readonly original?: string;
}

export interface ResticBackupRequest {
  readonly directory: string;
  readonly host: string;
  readonly tags: readonly string[];
  /** The snapshot from which unchanged files are taken. If null, all files are read. */
  readonly parentId: string | null;
  /** If true, a snapshot that lacks files is returned instead of being an error. */
  readonly allowsIncomplete: boolean;
  readonly onProgress: (progress: BackupProgress) => void;
}

type RunOptions = Omit<ConfinedCommand, "argv" | "env">;

export class Restic {
  readonly #options: ResticOptions;

  constructor(options: ResticOptions) {
    this.#options = options;
  }

  async init(signal: AbortSignal): Promise<void> {
    const { location } = this.#options.repository;
    if (location.kind === "directory") {
      const entries = await listDirectory(location.path);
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
  async snapshots(host: string, signal: AbortSignal): Promise<ResticSnapshot[]> {
    const args = ["snapshots", "--json", "--no-lock", `--host=${host}`];
    const abort = new AbortController();
    // restic 0.18 retries for 15 minutes, even if the bucket does not exist or the keys are wrong.
    const onErrorOutput = (text: string) => {
      const cause = [...text.matchAll(/Stat\(<config\/>\) returned error.*?: (.*)\n/g)][1]?.[1];
      if (cause !== undefined) abort.abort(new Error(`unable to open config file: ${cause}`));
    };
    const limited = AbortSignal.any([signal, abort.signal]);
    const timeout = new Error(`no response within ${listTimeoutMs / 1_000} seconds`);
    const timer = setTimeout(() => abort.abort(timeout), listTimeoutMs);
    let lastLine = "";
    const onLine = (line: string) => (lastLine = line || lastLine);
    await this.#run(args, { signal: limited, onLine, onErrorOutput }).finally(() =>
      clearTimeout(timer),
    );
    const snapshots: ResticSnapshot[] | null = JSON.parse(lastLine);
    return (snapshots ?? []).sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  }

  /** Creates a snapshot. Returns its ID, which restic 0.14 abbreviates, and its size. */
  async backup(
    request: ResticBackupRequest,
    signal: AbortSignal,
  ): Promise<{ readonly id: string; readonly sizeBytes: number }> {
    const { directory, host, tags, parentId, onProgress } = request;
    const args = ["backup", "--json", `--host=${host}`, `--tag=${tags.join(",")}`];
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
    const parent = parentId === null ? "--force" : `--parent=${parentId}`;
    const mount = { directory, access: "ro" } as const;
    await this.#runWithLock([...args, parent, dataName], { signal, onLine, mount }).catch(
      (error: unknown) => {
        if (!request.allowsIncomplete || !hasResticProblem(error, "incomplete")) throw error;
      },
    );
    if (summary.id === "") throw failure("internal", "restic backup did not report a snapshot");
    return summary;
  }

  /** Replaces the tags of a snapshot, which changes its ID. */
  async setTags(id: string, tags: readonly string[], signal: AbortSignal): Promise<void> {
    await this.#runWithLock(["tag", `--set=${tags.join(",")}`, id], { signal });
  }

  async forget(ids: readonly string[], signal: AbortSignal): Promise<void> {
    for (let start = 0; start < ids.length; start += forgottenIdsMax) {
      await this.#runWithLock(["forget", ...ids.slice(start, start + forgottenIdsMax)], { signal });
    }
  }

  /** Deletes the data that no snapshot refers to, and checks the repository's structure. */
  async pruneAndCheck(signal: AbortSignal): Promise<void> {
    await this.#runWithLock(["prune"], { signal });
    await this.#runWithLock(["check"], { signal });
  }

  /** Fills `directory` from a snapshot, including its own owner and mode, and verifies the files. */
  async restore(
    id: string,
    directory: string,
    onBytesDone: (bytes: number) => void,
    signal: AbortSignal,
  ): Promise<void> {
    let help = "";
    await this.#run(["restore", "--help"], { signal, onLine: (line) => (help += line) });
    const sparse = help.includes("--sparse") ? ["--sparse"] : [];
    let timer: NodeJS.Timeout | undefined;
    // restic 0.14 reports no progress for a restore, so the kernel's counter is used.
    const onSpawn = (pid: number) => {
      timer = setInterval(async () => {
        const counters = await readFile(`/proc/${pid}/io`, "utf8").catch(() => "");
        const written = /^wchar: (\d+)/m.exec(counters)?.[1];
        if (written !== undefined && timer !== undefined) onBytesDone(Number(written));
      }, progressIntervalMs);
    };
    const args = ["restore", id, "--no-lock", "--verify", `--target=${confinedRoot}`, ...sparse];
    try {
      await this.#run(args, { signal, onSpawn, mount: { directory, access: "rw" } });
    } finally {
      clearInterval(timer);
      timer = undefined;
    }
  }

  /** Runs a command that locks the repository, and retries it while another lock is in the way. */
  async #runWithLock(args: readonly string[], options: RunOptions): Promise<void> {
    const { signal } = options;
    for (let retries = 0; ; retries++) {
      try {
        return await this.#run(args, options);
      } catch (error) {
        if (!hasResticProblem(error, "locked") || retries === lockRetriesMax) throw error;
      }
      // Without --remove-all, restic removes only the locks of processes that no longer run.
      if (retries === 0) await this.#run(["unlock"], { signal });
      else await delay(lockRetryMs);
    }
  }

  async #run(args: readonly string[], options: RunOptions): Promise<void> {
    const { repository, workDirectory, program = "restic" } = this.#options;
    const { location, variables } = repository;
    const cache = join(workDirectory, "cache");
    await mkdir(cache, { recursive: true, mode: 0o700 });
    const inherited = Object.entries(process.env).filter(([name]) => inheritedVariable.test(name));
    const isSftp = location.kind === "sftp";
    const { exitCode, errorOutput } = await runConfined({
      ...options,
      argv: [program, ...args, "--cleanup-cache", ...(isSftp ? [sftpOption(location)] : [])],
      env: {
        ...Object.fromEntries(inherited),
        ...variables,
        HOME: homedir(),
        TMPDIR: workDirectory,
        RESTIC_CACHE_DIR: cache,
        RESTIC_PROGRESS_FPS: String(1_000 / progressIntervalMs),
        SSH_PRIVATE_KEY: (isSftp && location.privateKey) || "",
        SSH_KNOWN_HOSTS: (isSftp && location.knownHosts) || "",
      },
    });
    if (exitCode === 0) return;
    const { aborted, reason } = options.signal;
    const output = aborted ? errorMessage(reason) : errorOutput;
    throw new ResticError(args[0] ?? "", exitCode, output, repository);
  }
}

/** Returns the option with the ssh command, which must never prompt or wait for a dead server. */
function sftpOption({ destination, port, privateKey, knownHosts }: SftpLocation): string {
  const words = [
    "ssh -o BatchMode=yes -o ConnectTimeout=20 -o ServerAliveInterval=15",
    privateKey === null ? "" : `-F /dev/null -o IdentitiesOnly=yes -i ${confinedRoot}/identity`,
    knownHosts === null ? "" : `-o UserKnownHostsFile=${confinedRoot}/known_hosts`,
    port === null ? "" : `-p ${port}`,
    `${destination} -s sftp`,
  ];
  return `--option=sftp.command=${words.filter((word) => word !== "").join(" ")}`;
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

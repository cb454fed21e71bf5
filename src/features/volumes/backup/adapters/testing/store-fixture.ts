/** Gives a test its own directory with a repository and a volume, and a store that runs the real restic. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { findProgramPaths } from "../../../../../io/programs/program-paths.ts";
import { noProxies } from "../../../../../model/proxies.ts";
import { type BackupRepository, parseBackupRepository } from "../../../model/backup-repository.ts";
import { anOwner } from "../../../model/testing/snapshots.ts";
import type { BackupRequest, BackupStore } from "../../backup-store.ts";
import { backupTimeouts } from "../limits.ts";
import { createResticStore, type ResticStore, type ResticStoreOptions } from "../restic-store.ts";
import { createTestRepository, resticProgram, testPassword } from "./repository.ts";

export const signal: AbortSignal = new AbortController().signal;

export interface StoreFixture {
  /** It contains the repository `repo`, the volume `db` and the store's directory `work`. */
  readonly root: string;
  readonly store: ResticStore;
  /** A backup of the volume in the mode `pause`. */
  readonly request: BackupRequest;
  /** The environment in which restic uses the repository. */
  readonly env: NodeJS.ProcessEnv;
  createStore(options?: Partial<ResticStoreOptions>): BackupStore;
  /** Runs a script in which `restic` is the tested program. */
  shell(script: string, directory?: string): string;
  /** Returns the first tag of each snapshot in the repository, without its value. */
  listTags(): string[];
}

export function aRepository(location: string, ...lines: readonly string[]): BackupRepository {
  const text = [`RESTIC_REPOSITORY=${location}`, `RESTIC_PASSWORD=${testPassword}`, ...lines];
  return parseBackupRepository("offsite", btoa(text.join("\n")));
}

export function setUpStore(): StoreFixture {
  const root = mkdtempSync(join(tmpdir(), "shoal-restic-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  createTestRepository(join(root, "repo"));
  mkdirSync(join(root, "db"));
  const env = { ...process.env, RESTIC_REPOSITORY: `${root}/repo`, RESTIC_PASSWORD: testPassword };
  const shell = (script: string, directory = ".") =>
    execFileSync(
      "bash",
      ["-ec", `restic() { command ${resticProgram} --no-cache "$@"; }\n${script}`],
      {
        cwd: join(root, directory),
        env,
        encoding: "utf8",
      },
    );
  const createStore = (options: Partial<ResticStoreOptions> = {}) =>
    createResticStore({
      workDirectory: join(root, "work"),
      corePath: findProgramPaths().core,
      proxies: noProxies,
      program: resticProgram,
      timeouts: { ...backupTimeouts, sharedLockMs: 0 },
      ...options,
    });
  const request: BackupRequest = {
    repository: aRepository(join(root, "repo")),
    volumeName: "db",
    directory: join(root, "db"),
    owner: anOwner(),
    mode: "pause",
    retention: null,
    createsRepository: true,
    quiesce: async () => ({ signal, release: async () => ({ held: true }) }),
    onProgress: () => {},
    onActivity: () => {},
  };
  const listTags = () => {
    const snapshots: { tags?: string[] }[] = JSON.parse(shell("restic snapshots --json --no-lock"));
    return snapshots.map(({ tags }) => tags?.[0]?.split("=")[0] ?? "untagged");
  };
  return { root, store: createStore(), request, env, createStore, shell, listTags };
}

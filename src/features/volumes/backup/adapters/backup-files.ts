/** Runs the core's `backup-files` command, which makes the system calls that a backup needs. */
import { failure } from "../../../../lib/errors.ts";
import { runConfined } from "./confined-process.ts";
import type { StallWatch } from "./stall-watch.ts";

/** The timeout for flushing a file system to its disk. */
const syncTimeoutMs = 600_000;

export interface VolumeFacts {
  /** The space that the files take. */
  readonly diskBytes: number | null;
  /** The path of a symbolic link whose target is not valid UTF-8. */
  readonly nonUtf8Link: string | null;
}

export class BackupFiles {
  readonly #corePath: string;
  readonly #watch: StallWatch;

  constructor(corePath: string, watch: StallWatch) {
    this.#corePath = corePath;
    this.#watch = watch;
  }

  /**
   * Updates the ctime of the files that have changed since `sinceSeconds`, so that restic reads them
   * again. A write through mmap to a page that is already dirty does not change a file's times.
   * Returns false if a file could not be updated.
   */
  async markChanged(
    directory: string,
    sinceSeconds: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    const argv = this.#argv("mark-changed", directory, String(sinceSeconds));
    return (await runConfined({ argv, signal, watch: this.#watch })).exitCode === 0;
  }

  /** Returns false if a file cannot be cloned, such as a btrfs file with copy-on-write disabled. */
  async clone(directory: string, target: string, signal: AbortSignal): Promise<boolean> {
    const argv = this.#argv("clone", directory, target);
    return (await runConfined({ argv, signal, watch: this.#watch })).exitCode === 0;
  }

  /** Both facts are null if the tree cannot be read. restic then reports the reason. */
  async inspect(directory: string, signal: AbortSignal): Promise<VolumeFacts> {
    let output = "";
    const argv = this.#argv("inspect", directory);
    const onLine = (line: string) => (output = line);
    const { exitCode } = await runConfined({ argv, signal, onLine, watch: this.#watch });
    return exitCode === 0 ? JSON.parse(output) : { diskBytes: null, nonUtf8Link: null };
  }

  /** Writes the changes of the directory's file system to its disk. */
  async sync(directory: string, signal: AbortSignal): Promise<void> {
    const argv = this.#argv("sync", directory);
    const { exitCode, errorOutput } = await runConfined({ argv, signal, timeoutMs: syncTimeoutMs });
    if (exitCode === 0) return;
    throw failure("unavailable", `writing ${directory} to its disk: ${errorOutput.trim()}`);
  }

  #argv(...args: readonly string[]): readonly string[] {
    return [this.#corePath, "backup-files", ...args];
  }
}

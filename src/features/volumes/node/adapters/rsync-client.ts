/** Fills a copy with rsync, from a source whose release cannot run the core's copy program. */
import { open, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { pathExists } from "../../../../io/files/own-files.ts";
import { failure } from "../../../../lib/errors.ts";
import type { CopyMode, CopyResponse } from "../../../../wire/volumes.ts";
import type { TransferProgress } from "../../model/managed-volume.ts";
import { programFailure, runToEnd, startProgram } from "./child-process.ts";
import { closeReason, listingTrailer, onEnded, readLine, writeLine } from "./copy-connection.ts";
import { type CopySession, request } from "./copy-session.ts";
import { copyFiles } from "./copy-store.ts";
import { flushFileSystem } from "./disk.ts";
import { exitMsMax, silentMsMax } from "./limits.ts";

/** The maximum number of passes while the tasks are running. */
const livePassesMax = 3;
/** No further live pass follows one that took less than this. */
const shortPassMs = 2_000;
/**
 * From this throughput on, a changed file is sent whole. rsync's search for the changed blocks of a
 * busy database file reads only about twice as many bytes per second.
 */
const fastLinkBytesPerSecond = 30 * 1024 ** 2;
/** The smallest transfer from which the throughput is computed, in bytes. */
const sampleBytesMin = 32 * 1024 ** 2;
/** rsync's exit codes for files that changed or vanished while they were read. */
const partialCodes = [23, 24];
/** rsync's exit codes for a connection that has ended. */
const disconnectedCodes = [5, 10, 12];
/**
 * rsync connects through this script, whose descriptor 3 leads to the other node. Both `cat`s hold
 * rsync's socket, so both must exit before rsync sees the end of the connection.
 */
const connectScript = "exec 4<&0; cat <&4 >&3 & cat <&3; kill $! 2>/dev/null";
/**
 * Writes the names of the files whose entries differ between two listings. rsync rejects a listed
 * name that has a backslash and a wildcard, so files with a backslash are removed and copied again.
 */
const listChangesScript = String.raw`
  comm -z -13 "$1" "$2" | cut -z -s -d " " -f 3- > "$3"
  grep -qzF '\' "$3" || exit 0
  find _data -type f -path '*\\*' -delete
  comm -z -13 "$1" "$2" | cut -z -s -d " " -f 3- | sed -z '/\\/d' > "$3"`;

/**
 * `live` tolerates files that change meanwhile. `frozen` and `sealed` must be exact, and for
 * `sealed` the source confirms that no container can write.
 */
type PassMode = "live" | "frozen" | "sealed";

/** Does the work of `copyVolume`. */
export async function copyWithRsync(
  session: CopySession,
  mode: CopyMode,
  onProgress: (progress: TransferProgress) => void,
): Promise<number> {
  await rm(join(session.directory, copyFiles.index), { force: true });
  let startedAt = performance.now();
  const onBytes = (bytes: number) => onProgress({ pass: 1, bytes });
  if (mode === "sealed") await copyPass(session, mode, onBytes);
  else await runLivePasses(session, onProgress);
  if (mode === "standby") startedAt = await frozenPass(session);
  return performance.now() - startedAt;
}

async function runLivePasses(
  session: CopySession,
  onProgress: (progress: TransferProgress) => void,
): Promise<void> {
  let previousMs = Number.POSITIVE_INFINITY;
  for (let pass = 1; pass <= livePassesMax; pass++) {
    const startedAt = performance.now();
    await copyPass(session, "live", (bytes) => onProgress({ pass, bytes }));
    const durationMs = performance.now() - startedAt;
    // If the files change as fast as they are copied, another pass would not shorten the last one.
    if (durationMs < shortPassMs || durationMs > previousMs / 2) return;
    previousMs = durationMs;
  }
}

/** Makes the copy equal to the source, and writes it to the disk. */
async function copyPass(
  session: CopySession,
  mode: PassMode,
  onBytes: (bytes: number) => void,
): Promise<void> {
  const { directory, signal } = session;
  const path = (file: keyof typeof copyFiles) => join(directory, copyFiles[file]);
  await fetchListing(session, mode === "sealed" ? "list-sealed" : "list", path("nextListing"));
  const hasBaseline = await pathExists(path("listing"));
  let isExact = true;
  if (hasBaseline) {
    // rsync skips a file with the same size and mtime, so the content of changed files is compared first.
    const files = [copyFiles.listing, copyFiles.nextListing, copyFiles.changes];
    const args = ["-e", "-o", "pipefail", "-c", listChangesScript, "bash", ...files];
    await runToEnd("bash", args, { cwd: directory, signal });
    if ((await stat(path("changes"))).size > 0) {
      const list = ["--from0", `--files-from=${path("changes")}`, "--ignore-missing-args"];
      isExact = await runRsync(session, ["--ignore-times", ...list], mode, onBytes);
    }
  }
  const tree = ["--recursive", "--delete", ...(hasBaseline ? [] : ["--ignore-times"])];
  const startedAt = performance.now();
  const onFirstCopy = (bytes: number) => {
    const bytesPerSecond = (1_000 * bytes) / (performance.now() - startedAt);
    if (bytes >= sampleBytesMin) session.link.isFast = bytesPerSecond >= fastLinkBytesPerSecond;
    onBytes(bytes);
  };
  isExact = (await runRsync(session, tree, mode, hasBaseline ? onBytes : onFirstCopy)) && isExact;
  // While the containers are paused, the flush can wait.
  if (mode !== "frozen") await flushFileSystem(session.corePath, directory, signal);
  if (isExact && mode !== "frozen") await rename(path("nextListing"), path("listing"));
}

/** Runs a pass while the volume's containers are paused. Returns when the pause began. */
async function frozenPass(session: CopySession): Promise<number> {
  const { connection } = await request(session, "freeze");
  const frozenAt = performance.now();
  try {
    await copyPass(session, "frozen", () => {});
    writeLine(connection, {});
    const { error } = ((await readLine(connection)) ?? {}) as CopyResponse;
    if (error !== undefined) throw failure("internal", String(error));
  } finally {
    connection.destroy();
  }
  await flushFileSystem(session.corePath, session.directory, session.signal);
  return frozenAt;
}

async function fetchListing(
  session: CopySession,
  operation: "list" | "list-sealed",
  path: string,
): Promise<void> {
  const { directory, signal } = session;
  const { connection } = await request(session, operation);
  try {
    const args = ["-z", "--buffer-size=32M", "-T", directory, "-o", path];
    const { child, exit } = startProgram("sort", args, { stdio: "pipe", signal });
    if (child.stdin !== null) await pipeline(connection, child.stdin).catch(() => {});
    const result = await exit;
    if (result.code !== 0) throw programFailure("sort", result);
    if (connection.errored !== null) throw closeReason(connection);
  } finally {
    connection.destroy();
  }
  const file = await open(path, "r");
  try {
    const position = Math.max(0, (await file.stat()).size - listingTrailer.length);
    const { buffer } = await file.read(Buffer.alloc(listingTrailer.length), { position });
    if (buffer.toString() === listingTrailer) return;
    throw failure("unavailable", "the source node did not finish listing the volume's files");
  } finally {
    await file.close();
  }
}

/** Returns false if a live pass could not read every file. */
async function runRsync(
  session: CopySession,
  selection: readonly string[],
  mode: PassMode,
  onBytes: (bytes: number) => void,
): Promise<boolean> {
  const { directory, signal } = session;
  const data = join(directory, "_data");
  // An update in place would also change the other names of a file that is no longer linked to them.
  const findLink = [data, "-type", "f", "-links", "+1", "-printf", "1", "-quit"];
  const hasHardLinks = (await runToEnd("find", findLink, { signal })) !== "";
  const args = [
    ...["-lptgoDHAXS", "--numeric-ids", "--modify-window=-1", "--force"],
    ...["--info=progress2", "--no-human-readable", ...(hasHardLinks ? [] : ["--inplace"])],
    ...(session.link.isFast ? ["--whole-file"] : []),
    ...[...selection, "rsync://source/volume/", `${data}/`],
  ];
  const { connection } = await request(session, "read");
  try {
    const env = { RSYNC_CONNECT_PROG: connectScript };
    const stdio = ["ignore", "pipe", "pipe", "pipe"] as const;
    const { child, exit, kill } = startProgram("rsync", args, { env, stdio: [...stdio], signal });
    const tunnel = child.stdio[3] as Duplex | null | undefined;
    tunnel?.on("error", () => {}).pipe(connection);
    if (tunnel != null) connection.pipe(tunnel);
    let hasEnded = false;
    onEnded(connection, () => {
      hasEnded = true;
      tunnel?.end();
      // After an orderly end, rsync may still be writing what it has received.
      setTimeout(kill, connection.errored === null ? silentMsMax : exitMsMax).unref();
    });
    child.stdout?.on("data", (chunk) => {
      const bytes = [...String(chunk).matchAll(/\r\s*(\d+)\s+\d+%/g)].at(-1)?.[1];
      if (bytes !== undefined) onBytes(Number(bytes));
    });
    const result = await exit.finally(() => tunnel?.destroy());
    if (result.code === 0) return true;
    const isPermanent = /No space left|quota exceeded|not supported/i.test(result.errorOutput);
    if (mode === "live" && partialCodes.includes(result.code ?? 0) && !isPermanent) {
      // A vanished file leaves the others exact.
      return result.code === 24;
    }
    const isDisconnected = result.code === null || disconnectedCodes.includes(result.code);
    const isCutOff = connection.errored !== null || (hasEnded && isDisconnected);
    throw isCutOff && !isPermanent ? closeReason(connection) : programFailure("rsync", result);
  } finally {
    connection.destroy();
  }
}

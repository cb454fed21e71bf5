/**
 * Serves a managed volume to the node that copies it. The client only names the volume and its job.
 * This node decides from its own assignment whether to serve it, and which directory to read.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { Socket } from "node:net";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { Engine } from "../../engine/engine.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { CopyRequest, HolderAssignment } from "../../wire/volumes.ts";
import { diskUsage, flushFileSystem, programFailure, startProgram } from "./child-process.ts";
import { closeIfIdle, watchConnection } from "./connection-watch.ts";
import { listingTrailer, readLine, writeLine } from "./copy-connection.ts";
import type { LocalVolumes } from "./local-volumes.ts";

/** The longest time for which a standby run may pause the containers of a volume. */
const freezeMsMax = 30_000;
/** The idle time after which TCP keepalive probes look for a client that has lost power. */
const keepAliveMs = 5_000;

export interface CopyServerOptions {
  readonly local: Pick<LocalVolumes, "openForCopy">;
  readonly freezer: Pick<Engine["freezer"], "freeze">;
  /** A directory for temporary files that is not on the volumes' disk, which may be full. */
  readonly execRoot: string;
  readonly findHolder: (name: string) => HolderAssignment | undefined;
}

/** Handles one connection, and never rejects. */
export async function serveCopy(
  connection: Duplex,
  peerNodeId: string,
  options: CopyServerOptions,
): Promise<void> {
  const abort = new AbortController();
  connection.once("close", () => abort.abort());
  // The client never half-closes, so the end of its data means that it has gone.
  connection.once("end", () => connection.destroy());
  if (connection instanceof Socket) connection.setKeepAlive(true, keepAliveMs);
  closeIfIdle(connection.on("error", () => {}));
  let hasResponded = false;
  const accept = (response: object = {}) => {
    hasResponded = true;
    writeLine(connection, response);
  };
  try {
    const request = ((await readLine(connection)) ?? {}) as CopyRequest;
    if (request.operation === "ping") {
      accept();
      return void connection.resume().end();
    }
    const directory = await authorize(request, peerNodeId, options);
    watchConnection(connection, () =>
      findAssignment(request, peerNodeId, options) ? null : "the managers have ended the copy",
    );
    const { signal } = abort;
    switch (request.operation) {
      case "measure":
      case "check-move":
        accept({ sizeBytes: await diskUsage(directory, signal) });
        break;
      case "list":
      case "list-sealed":
        accept();
        await sendListing(connection, directory, request.operation === "list", signal);
        break;
      case "read":
        await runRsyncDaemon(connection, directory, options.execRoot, accept, signal);
        break;
      case "freeze":
        await freeze(connection, request.name, options.freezer, accept);
        break;
      default:
        throw failure("invalid", "the other node requested an unknown operation");
    }
    connection.resume().end();
  } catch (error) {
    if (hasResponded) return void connection.destroy();
    const isTransient = error instanceof ShoalError && error.code === "unavailable";
    writeLine(connection, { error: errorMessage(error), isTransient });
    connection.resume().end();
  }
}

/** Returns the directory that the peer may read. */
async function authorize(
  request: CopyRequest,
  peerNodeId: string,
  options: CopyServerOptions,
): Promise<string> {
  const holder = findAssignment(request, peerNodeId, options);
  const mustBeSealed = request.operation === "list-sealed";
  if (holder === undefined || (mustBeSealed && !holder.isSealed)) {
    throw failure("unavailable", "the managers have not assigned this copy to the source node");
  }
  const willMove = request.operation === "check-move";
  return await options.local.openForCopy(holder, { mustBeSealed, willMove });
}

/** Returns the assignment of the requested volume, if it lets the peer read for this job. */
function findAssignment(
  { name, jobId }: CopyRequest,
  peerNodeId: string,
  { findHolder }: CopyServerOptions,
): HolderAssignment | undefined {
  const holder = findHolder(name);
  const isReader = holder?.readers.some(
    (reader) => reader.nodeId === peerNodeId && reader.jobId === jobId,
  );
  return isReader === true ? holder : undefined;
}

/**
 * Streams the inode number, ctime and path of each regular file. A write through mmap to a page that
 * is already dirty changes no timestamp. The flush after the listing cleans all pages, so that any
 * later write changes the ctime, and the next listing shows it.
 */
async function sendListing(
  connection: Duplex,
  directory: string,
  isLive: boolean,
  signal: AbortSignal,
): Promise<void> {
  // Timestamps are coarse, so a file that has just changed gets an entry that matches no other.
  const now = Date.now();
  const recent = ["-newerct", `@${(now - 1_100) / 1_000}`, "-printf", `%i recent-${now} %p\\0`];
  const entries = ["(", ...recent, "-o", "-printf", "%i %C@ %p\\0", ")"];
  const args = [".", "-ignore_readdir_race", "-xdev", "-type", "f", ...entries];
  const { child, exit } = startProgram("find", args, { cwd: directory, signal });
  if (child.stdout !== null) await pipeline(child.stdout, connection, { end: false });
  const result = await exit;
  // A file that a live listing misses is compared in the next pass.
  if (result.code !== 0 && !(isLive && result.code === 1)) throw programFailure("find", result);
  if (isLive) await flushFileSystem(directory, signal);
  connection.write(listingTrailer);
}

/** The chroot keeps a running container from leading rsync to the host's files with a symlink. */
async function runRsyncDaemon(
  connection: Duplex,
  directory: string,
  execRoot: string,
  accept: () => void,
  signal: AbortSignal,
): Promise<void> {
  const temporary = await mkdtemp(join(execRoot, "rsync-"));
  try {
    const settings = [
      "log file = /dev/null",
      "reverse lookup = no",
      "forward lookup = no",
      "[volume]",
      // The working directory is the volume. Its path may contain characters that this file cannot.
      "path = /proc/self/cwd",
      "use chroot = yes",
      "read only = yes",
      "numeric ids = yes",
      "munge symlinks = no",
      "uid = 0",
      "gid = 0",
    ];
    const config = join(temporary, "rsyncd.conf");
    await writeFile(config, `${settings.join("\n")}\n`);
    const args = ["--server", "--daemon", `--config=${config}`, "."];
    const { child, exit } = startProgram("rsync", args, { cwd: directory, stdio: "pipe", signal });
    const { stdin, stdout } = child;
    if (child.pid === undefined || stdin === null || stdout === null) return void (await exit);
    accept();
    // rsync may exit before it has read everything that the client sent.
    stdin.on("error", () => {});
    connection.pipe(stdin);
    await pipeline(stdout, connection, { end: false });
    await exit;
    connection.unpipe(stdin);
  } finally {
    await rm(temporary, { recursive: true, force: true });
  }
}

/** Pauses the volume's containers until the client sends a line, and reports whether they stayed paused. */
async function freeze(
  connection: Duplex,
  name: string,
  freezer: CopyServerOptions["freezer"],
  accept: () => void,
): Promise<void> {
  const frozen = await freezer.freeze(name, freezeMsMax);
  accept();
  await readLine(connection).catch(() => {});
  const result = await frozen.release();
  writeLine(connection, result.held ? {} : { error: `the pause ended early: ${result.reason}` });
}

/** Serves a volume with rsync, to a target whose release cannot run the core's copy program. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { programFailure, startProgram } from "./child-process.ts";
import { listingTrailer } from "./copy-connection.ts";
import { flushFileSystem } from "./disk.ts";

/**
 * Streams the inode number, ctime and path of each regular file. A write through mmap to a page that
 * is already dirty changes no timestamp. The flush after the listing cleans all pages, so that any
 * later write changes the ctime, and the next listing shows it.
 */
export async function sendListing(
  connection: Duplex,
  directory: string,
  isLive: boolean,
  corePath: string,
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
  if (isLive) await flushFileSystem(corePath, directory, signal);
  connection.write(listingTrailer);
}

/** The chroot keeps a running container from leading rsync to the host's files with a symlink. */
export async function runRsyncDaemon(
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

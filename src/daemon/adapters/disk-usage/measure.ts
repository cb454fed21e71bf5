/** Reads the free space of a disk, and measures directories off the event loop. Neither writes anything. */
import { existsSync } from "node:fs";
import { realpath, statfs } from "node:fs/promises";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { mountsBelow } from "../../../io/files/mount.ts";
import { describeSpawnError } from "../../../io/programs/execute.ts";
import { failure } from "../../../lib/errors.ts";
import type { DiskSpace } from "../../../model/disk-level.ts";
import type { WalkRequest, WalkResult } from "./walk.ts";

/** The time that the thread gets to start and to reply, in addition to its walk. */
const replyMsMax = 5_000;
const heapMibMax = 256;

export async function readDiskSpace(
  path: string,
): Promise<DiskSpace & { readonly usedBytes: number; readonly usedInodes: number }> {
  const { blocks, bfree, bavail, bsize, files, ffree } = await statfs(path);
  const used = { usedBytes: (blocks - bfree) * bsize, usedInodes: files - ffree };
  return { sizeBytes: blocks * bsize, availableBytes: bavail * bsize, ...used };
}

/** Like `readDiskSpace`, but reports the share of free inodes as the free space if that is smaller. */
export async function readScarcerSpace(path: string): Promise<DiskSpace> {
  const { blocks, bavail, bsize, files, ffree } = await statfs(path);
  // A file system without a fixed number of inodes reports none.
  const freeBlocks = files > 0 ? Math.min(bavail, (blocks * ffree) / files) : bavail;
  return { sizeBytes: blocks * bsize, availableBytes: freeBlocks * bsize };
}

/** Returns true if the file system has a smaller share of its inodes left than of its space. */
export async function lacksInodes(path: string): Promise<boolean> {
  const { blocks, bavail, files, ffree } = await statfs(path);
  return files > 0 && ffree / files < bavail / blocks;
}

/** Measures paths below `request.root`. It enters no mount point and follows no symbolic link. */
export async function measurePaths(request: WalkRequest): Promise<WalkResult> {
  const root = await realpath(request.root);
  const mountPoints = (await mountsBelow(root)).map(({ point }) => point.slice(root.length + 1));
  const worker = startThread({ ...request, root, skipped: [...request.skipped, ...mountPoints] });
  let timer: NodeJS.Timeout | undefined;
  try {
    return await new Promise<WalkResult>((resolve, reject) => {
      const timeout = failure("unavailable", `measuring ${root}: the disk did not respond in time`);
      timer = setTimeout(() => reject(timeout), request.durationMsMax + replyMsMax);
      worker.once("message", resolve).once("error", reject);
    });
  } finally {
    clearTimeout(timer);
    // A thread that waits for the disk ends only when the disk responds.
    void worker.terminate();
  }
}

function startThread(workerData: WalkRequest): Worker {
  try {
    const resourceLimits = { maxOldGenerationSizeMb: heapMibMax };
    return new Worker(threadScriptPath(), { workerData, resourceLimits });
  } catch (error) {
    // Node.js puts the system's error code in the message.
    const { message } = error as Error;
    const reason = describeSpawnError({ name: "Error", code: message, message });
    throw failure("unavailable", `measuring ${workerData.root}: ${reason}`, error);
  }
}

/** The script is next to this file: `.js` in a checkout and a `.cjs` bundle in a package. */
function threadScriptPath(): string {
  const path = join(import.meta.dirname, "disk-usage-thread");
  return existsSync(`${path}.cjs`) ? `${path}.cjs` : `${path}.js`;
}

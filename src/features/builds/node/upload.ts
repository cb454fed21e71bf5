/** Receives the files of a build that this node does not have yet. */

import { failure } from "../../../lib/errors.ts";
import { type DiskSpace, diskThresholds } from "../../../model/disk-level.ts";
import { requireRoom } from "../../../model/disk-reserve.ts";
import { formatDiskSize } from "../../../model/disk-usage.ts";
import { type Channel, parseJson } from "../channel.ts";
import { ListDigest } from "../digests.ts";
import { batchLengthMax, listLengthMax, sourceBytesMax, sourceFilesMax } from "../model/limits.ts";
import type { BuildJob, FileEntry, NodeReply } from "../model/messages.ts";
import { readEntries } from "../model/read-messages.ts";
import type { FileStore } from "./file-store.ts";
import { describeRemovals } from "./removals.ts";

/** The space that the smallest file takes. */
const blockBytes = 4_096;
/** The share of the disk that the files of a stack's earlier uploads may take during its build. */
const earlierUploadsShare = 0.05;

export interface Upload {
  readonly job: BuildJob;
  readonly channel: Pick<Channel<unknown, NodeReply>, "send" | "receiveData">;
  readonly store: FileStore;
  readDisk(): Promise<DiskSpace>;
  /** Collects garbage until `bytes` fit above the reserve, if it can. Returns the space that is left. */
  makeRoom(bytes: number): Promise<DiskSpace>;
}

/** Returns the files of each context that consists of files. */
export async function receiveSource(
  upload: Upload,
): Promise<ReadonlyMap<string, readonly FileEntry[]>> {
  const { job, channel, store } = upload;
  const lists = await receiveLists(upload);
  const entries = [...lists.values()].flat();
  const missing = await store.prepare(entries);
  const [missingBytes, totalBytes] = [sumBytes(missing), sumBytes(entries)];
  // The files are stored, unpacked as the context, and copied into a layer.
  const neededBytes = missingBytes + 2 * (totalBytes + entries.length * blockBytes);
  await removeEarlierUploads(upload, neededBytes);
  const space = await upload.makeRoom(neededBytes);
  requireRoom(
    space,
    neededBytes,
    "the source, with its copies in the context and the image,",
    "leave files out with .dockerignore, or ",
  );
  const count = entries.filter(([, kind]) => kind === "file" || kind === "executable").length;
  await channel.send({
    type: "notice",
    isStatus: true,
    text: `Uploading ${missing.length} of ${count} files for ${job.name} (${formatDiskSize(missingBytes)} of ${formatDiskSize(totalBytes)})`,
  });
  let rest: Buffer = Buffer.alloc(0);
  const read = async (bytesMax: number) => {
    while (rest.byteLength === 0) rest = await channel.receiveData();
    const chunk = rest.subarray(0, bytesMax);
    rest = rest.subarray(chunk.byteLength);
    return chunk;
  };
  for (let start = 0; start < missing.length; start += batchLengthMax) {
    const batch = missing.slice(start, start + batchLengthMax);
    await channel.send({ type: "send", digests: batch.map(([, , , digest]) => digest) });
    for (const entry of batch) await store.write(entry, read);
  }
  return lists;
}

/** Garbage collection cannot reach these files during the build, and would remove what is worth more. */
async function removeEarlierUploads(upload: Upload, neededBytes: number): Promise<void> {
  const { channel, store } = upload;
  const { sizeBytes, availableBytes } = await upload.readDisk();
  const bytes = store.otherBytes;
  const isShort = availableBytes - neededBytes < diskThresholds(sizeBytes).lowUntil;
  if (!isShort && bytes <= sizeBytes * earlierUploadsShare) return;
  await store.removeOthers();
  const text = isShort ? describeRemovals([{ kind: "build cache", bytes }]) : null;
  if (text !== null) await channel.send({ type: "notice", text });
}

async function receiveLists({ job, channel }: Upload) {
  const lists = new Map<string, readonly FileEntry[]>();
  const totals = { files: 0, bytes: 0, length: 0 };
  for (const [name, context] of Object.entries(job.definition.contexts)) {
    if (context.kind !== "files") continue;
    await channel.send({ type: "list", context: name });
    const entries: FileEntry[] = [];
    const digest = new ListDigest();
    for (;;) {
      const data = await channel.receiveData();
      const batch = readEntries(parseJson(data));
      if (batch.length === 0) break;
      totals.files += batch.length;
      totals.bytes += sumBytes(batch);
      totals.length += data.byteLength;
      const { files, bytes, length } = totals;
      if (files > sourceFilesMax || bytes > sourceBytesMax || length > listLengthMax) {
        throw failure(
          "invalid",
          `the source exceeds the limit of ${sourceFilesMax} files or ${formatDiskSize(sourceBytesMax)}; leave files out with .dockerignore`,
        );
      }
      digest.add(batch);
      entries.push(...batch);
    }
    // The image is stored under this digest, so it must describe these files.
    if (digest.finish() !== context.digest)
      throw failure("invalid", "the list of the source's files does not match its digest");
    lists.set(name, entries);
  }
  return lists;
}

function sumBytes(entries: readonly FileEntry[]): number {
  return entries.reduce((sum, [, , sizeBytes]) => sum + sizeBytes, 0);
}

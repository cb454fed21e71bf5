/** The node on which users store images, and the limits of their disk use. */
import { type Message, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { type DiskSpace, diskThresholds } from "../../../model/disk-level.ts";
import type { View } from "../../../store/types.ts";
import type { UserSpec } from "../model/user.ts";

/**
 * @limit Images and archives: Share of a manager's disk that the images of a deployer's stacks may
 * use, in percent. Their repositories in the built-in registry have the same share.
 */
export const userImagesPercentMax = 25;

export interface ImageHost {
  /** Returns the names under which this node reaches the built-in registry. */
  listRegistryHosts(view: View): readonly string[];
  readSpace(): Promise<DiskSpace>;
  /** Returns the size of the images' layers, counting each layer once. */
  measure(imageIds: ReadonlySet<string>): number;
  /** Lets garbage collection remove the image once it has no tag, and nothing needs it. */
  markCollectable(tag: string): void;
}

/** Throws unless the disk can take `neededBytes` and still accept new tasks. */
export async function requireRoom(
  { readSpace }: Pick<ImageHost, "readSpace">,
  neededBytes: number,
): Promise<void> {
  const { sizeBytes, availableBytes } = await readSpace();
  const reserveBytes = diskThresholds(sizeBytes).fullUntil;
  if (availableBytes - neededBytes >= reserveBytes) return;
  throw failure(
    "failed-precondition",
    `cannot store the image: the manager's disk has ${formatMebibytes(availableBytes)} free, and keeps ${formatMebibytes(reserveBytes)} for the swarm; remove images that you no longer need, or ask an admin to free some space`,
  );
}

/** Throws unless the user may add an image. `advise` says how to free `usedBytes`. */
export async function requireShare(
  host: Pick<ImageHost, "readSpace">,
  user: UserSpec,
  usedBytes: number,
  advise: () => Promise<Message>,
): Promise<void> {
  await requireRoom(host, 0);
  const bytesMax = ((await host.readSpace()).sizeBytes * userImagesPercentMax) / 100;
  if (usedBytes < bytesMax) return;
  throw failure(
    "failed-precondition",
    say`cannot store the image: the images of the stacks of user ${user.name} use ${formatMebibytes(usedBytes)}, and may use ${formatMebibytes(bytesMax)} of this manager's disk; ${await advise()}`,
  );
}

function formatMebibytes(bytes: number): string {
  return `${Math.round(bytes / 1024 ** 2)} MiB`;
}

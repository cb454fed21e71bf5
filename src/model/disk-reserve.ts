/** The space that a node keeps for its running containers. Builds and copies of images stay out of it. */
import { command, type Message, say } from "../lib/advice.ts";
import { ShoalError } from "../lib/errors.ts";
import { type DiskSpace, diskThresholds } from "./disk-level.ts";
import { formatDiskSize } from "./disk-usage.ts";

/** Returns the space that can be used before the node would count as full. It is negative in the reserve. */
export function spaceAboveReserve({ sizeBytes, availableBytes }: DiskSpace): number {
  return availableBytes - diskThresholds(sizeBytes).fullUntil;
}

/** The second copy of an image that a service needs, or that only earlier revisions need. */
export type CopyKind = "current" | "earlier";

/** Returns the space that the sender of a copy can use. One for an earlier revision must not make the disk low. */
export function spaceForCopy(space: DiskSpace, copy: CopyKind | undefined): number {
  if (copy !== "earlier") return spaceAboveReserve(space);
  return space.availableBytes - diskThresholds(space.sizeBytes).lowUntil;
}

/** Something does not fit above the reserve, even after garbage collection. */
export class NoRoom extends ShoalError {
  constructor(message: Message) {
    super("invalid", message);
  }
}

/** Throws NoRoom unless `bytes` fit above the reserve. `subject` names what needs them. */
export function requireRoom(space: DiskSpace, bytes: number, subject: string, remedy = ""): void {
  const freeBytes = spaceAboveReserve(space);
  if (bytes <= freeBytes) return;
  throw new NoRoom(
    say`${subject} needs ${formatDiskSize(bytes)} of disk space, and the node has ${formatDiskSize(Math.max(0, freeBytes))} above its reserve; ${remedy}see ${command("node df")}`,
  );
}

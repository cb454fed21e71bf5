/** Tells the user of a build what the node has removed to make room. */
import { formatDiskSize } from "../../../model/disk-usage.ts";
import type { Garbage } from "../../../model/garbage.ts";

/** Less is not worth a notice, unless revisions have lost their images. */
const reportedBytesMin = 1_000_000;

const kindNames: Readonly<Record<Garbage["kind"], string>> = {
  download: "interrupted downloads",
  "build cache": "build cache",
  image: "unneeded images",
  "unpacked layer": "unpacked layers",
  log: "logs",
  "writable layer": "files of finished tasks",
  "image of old revisions": "images of old revisions",
};

/** Names only the kinds, because the items may belong to other stacks. Returns null if little was freed. */
export function describeRemovals(
  removed: readonly Pick<Garbage, "kind" | "bytes">[],
): string | null {
  const parts = [...Map.groupBy(removed, ({ kind }) => kind)].flatMap(([kind, items]) => {
    const bytes = items.reduce((sum, item) => sum + item.bytes, 0);
    const isReported = bytes >= reportedBytesMin || kind === "image of old revisions";
    return isReported ? `${formatDiskSize(bytes)} of ${kindNames[kind]}` : [];
  });
  if (parts.length === 0) return null;
  const loss = removed.some(({ kind }) => kind === "image of old revisions")
    ? "; those revisions can no longer be restored, and their history says so"
    : "";
  return `The node was short of disk space, and removed ${parts.join(", ")}${loss}`;
}

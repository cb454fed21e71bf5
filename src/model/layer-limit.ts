/** The limit on the size of a container's writable layer, which Docker calls `--storage-opt size`. */
import type { Container } from "./container.ts";
import { formatDiskSize } from "./disk-usage.ts";
import { mebibytesOrMore } from "./label-parsers.ts";

/** Returns the limit in bytes, or null if the container has none. */
export function getLayerLimit({
  layerBytesMax,
  host,
}: Pick<Container, "layerBytesMax" | "host">): number | null {
  return layerBytesMax ?? mebibytesOrMore.parse(host?.storageOptions["size"] ?? "") ?? null;
}

/** Returns why `--storage-opt` is invalid, or null. */
export function findStorageOptionProblem(options: Readonly<Record<string, string>>): string | null {
  for (const [key, value] of Object.entries(options)) {
    if (key !== "size")
      return `unknown --storage-opt ${JSON.stringify(key)}: only size is supported`;
    if (mebibytesOrMore.parse(value) === undefined) {
      return `invalid --storage-opt size ${JSON.stringify(value)}: expected ${mebibytesOrMore.expected}`;
    }
  }
  return null;
}

export function describeLayerExcess(bytes: number, limitBytes: number): string {
  const limit = `${Number((limitBytes / 1024 ** 2).toFixed(1))} MiB`;
  return `killed because its writable layer has ${formatDiskSize(bytes)}, which exceeds its limit of ${limit}; raise the limit, or write to a volume`;
}

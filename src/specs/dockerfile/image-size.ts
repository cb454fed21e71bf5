/** Estimates the size of an image's configuration without serializing it, so that each step of a build can be checked. */
import { failure } from "../../lib/errors.ts";
import type { Image, ImageConfig } from "../../model/image.ts";

/**
 * @limit Images and archives: Image configuration, in bytes. Includes the history. Also applies to
 * images that are built, committed or imported.
 */
export const configBytesMax: number = 8 * 1024 * 1024;
/** The overhead of a variable, label, port or argument in addition to its text, in bytes. */
const entryBytes = 32;
/** The overhead of a history entry in addition to its command, in bytes. */
const historyEntryBytes = 128;

/**
 * Caches sizes by object identity. Lists and labels are immutable, and a step replaces only one of
 * them.
 */
const sizeCache = new WeakMap<object, number>();

/** Returns the approximate size in bytes. */
export function imageSize({ config, history }: Pick<Image, "config" | "history">): number {
  const { env, labels, exposedPorts, volumes, onBuild, command, entrypoint } = config;
  let bytes = config.workingDir.length + config.user.length;
  for (const field of [env, labels, exposedPorts, volumes, onBuild, command, entrypoint]) {
    bytes += estimateSize(field);
  }
  for (const { createdBy } of history) bytes += historyEntryBytes + createdBy.length;
  return bytes;
}

/** Throws ShoalError("invalid") if `bytes` exceeds the limit. */
export function checkConfigSize(bytes: number): void {
  if (bytes <= configBytesMax) return;
  throw failure(
    "invalid",
    `the image configuration would have more than ${configBytesMax} bytes; use fewer or shorter variables, labels and instructions`,
  );
}

function estimateSize(field: readonly string[] | ImageConfig["labels"]): number {
  let bytes = sizeCache.get(field);
  if (bytes !== undefined) return bytes;
  bytes = 0;
  if (Array.isArray(field)) for (const text of field) bytes += entryBytes + text.length;
  else {
    const labels = field as ImageConfig["labels"];
    for (const name in labels) bytes += entryBytes + name.length + (labels[name]?.length ?? 0);
  }
  sizeCache.set(field, bytes);
  return bytes;
}

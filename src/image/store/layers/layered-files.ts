/** Reads files from the merged view of an image's layers without mounting them. */
import { lstat, readFile, readlink } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";

/** Maximum size of a file to read, in bytes. This allows an /etc/passwd with 300,000 users. */
const fileBytesMax: number = 16 * 1024 * 1024;
/** Maximum number of symlinks followed for one path, as in the kernel. */
const linksMax = 40;

/**
 * Reads the file at `path`, or returns null if it does not exist. `layers` is ordered lowest first.
 * Symlinks resolve inside the image's root.
 */
export async function readLayeredFile(
  layers: readonly string[],
  path: string,
): Promise<Uint8Array | null> {
  let remainingSegments = path.split("/");
  let resolved: string[] = [];
  let links = 0;
  while (remainingSegments.length > 0) {
    const [part = "", ...followingSegments] = remainingSegments;
    remainingSegments = followingSegments;
    if (part === "..") resolved.pop();
    if (part === "" || part === "." || part === "..") continue;
    const entry = await findInLayers(layers, [...resolved, part]);
    if (entry === null) return null;
    if (entry.kind === "link") {
      if (++links > linksMax) {
        throw failure("invalid", `${path} of the image: too many levels of symbolic links`);
      }
      const target = await readlink(entry.path);
      if (target.startsWith("/")) resolved = [];
      remainingSegments = [...target.split("/"), ...remainingSegments];
    } else if (entry.kind === "directory") {
      resolved.push(part);
    } else if (remainingSegments.every((segment) => segment === "")) {
      if (entry.size > fileBytesMax) {
        throw failure(
          "invalid",
          `${path} of the image has ${entry.size} bytes; at most ${fileBytesMax} are read`,
        );
      }
      return await readFile(entry.path);
    } else {
      return null;
    }
  }
  return null;
}

export interface LayerFile {
  readonly kind: "file" | "directory" | "link";
  readonly path: string;
  readonly size: number;
}

/** Returns the entry for a path from the topmost layer that has one. Symlinks are not followed. */
export async function findInLayers(
  layers: readonly string[],
  parts: readonly string[],
): Promise<LayerFile | null> {
  for (const layer of layers.toReversed()) {
    const entry = await findInLayer(layer, parts);
    if (entry === "hidden") return null;
    if (entry !== null) return entry;
  }
  return null;
}

/**
 * Looks up a path in one layer. Returns null if the layer has no entry, and "hidden" if it deletes
 * the path or replaces a parent with a non-directory.
 */
async function findInLayer(
  layer: string,
  parts: readonly string[],
): Promise<LayerFile | "hidden" | null> {
  let path = layer;
  for (const [index, part] of parts.entries()) {
    path = join(path, part);
    const info = await lstat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    if (info === null) return null;
    // This is an overlayfs whiteout.
    if (info.isCharacterDevice() && info.rdev === 0) return "hidden";
    if (index === parts.length - 1) {
      const { size } = info;
      if (info.isDirectory()) return { kind: "directory", path, size };
      if (info.isSymbolicLink()) return { kind: "link", path, size };
      return info.isFile() ? { kind: "file", path, size } : "hidden";
    }
    if (!info.isDirectory()) return "hidden";
  }
  return null;
}

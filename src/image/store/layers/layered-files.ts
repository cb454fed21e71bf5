/** Files as the layers of an image show them together, without mounting them. */
import { lstat, readFile, readlink } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";

/** Longest file that is read, in bytes: an /etc/passwd with a line for each of 300,000 people. */
const fileBytesMax: number = 16 * 1024 * 1024;
/** Most links on the way to one file, as in the kernel. */
const linksMax = 40;

/** The file at `path`; null when there is none. `layers`: lowest first. Links are followed inside the image's root. */
export async function readLayeredFile(
  layers: readonly string[],
  path: string,
): Promise<Uint8Array | null> {
  let rest = path.split("/");
  let done: string[] = [];
  let links = 0;
  while (rest.length > 0) {
    const [part = "", ...after] = rest;
    rest = after;
    if (part === "..") done.pop();
    if (part === "" || part === "." || part === "..") continue;
    const found = await findInLayers(layers, [...done, part]);
    if (found === null) return null;
    if (found.kind === "link") {
      if (++links > linksMax) {
        throw failure("invalid", `${path} of the image: too many levels of symbolic links`);
      }
      const target = await readlink(found.path);
      if (target.startsWith("/")) done = [];
      rest = [...target.split("/"), ...rest];
    } else if (found.kind === "directory") {
      done.push(part);
    } else if (rest.every((each) => each === "")) {
      if (found.size > fileBytesMax) {
        throw failure(
          "invalid",
          `${path} of the image has ${found.size} bytes; at most ${fileBytesMax} are read`,
        );
      }
      return await readFile(found.path);
    } else {
      return null;
    }
  }
  return null;
}

export interface Found {
  readonly kind: "file" | "directory" | "link";
  readonly path: string;
  readonly size: number;
}

/** The entry for this path in the topmost layer that has one. No link is followed. */
export async function findInLayers(
  layers: readonly string[],
  parts: readonly string[],
): Promise<Found | null> {
  for (const layer of layers.toReversed()) {
    const found = await lookIn(layer, parts);
    if (found === "hidden") return null;
    if (found !== null) return found;
  }
  return null;
}

/** Null when the layer says nothing, "hidden" when it removed the path or has something else than a directory on the way. */
async function lookIn(layer: string, parts: readonly string[]): Promise<Found | "hidden" | null> {
  let path = layer;
  for (const [at, part] of parts.entries()) {
    path = join(path, part);
    const info = await lstat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    if (info === null) return null;
    // A whiteout of overlayfs.
    if (info.isCharacterDevice() && info.rdev === 0) return "hidden";
    if (at === parts.length - 1) {
      const { size } = info;
      if (info.isDirectory()) return { kind: "directory", path, size };
      if (info.isSymbolicLink()) return { kind: "link", path, size };
      return info.isFile() ? { kind: "file", path, size } : "hidden";
    }
    if (!info.isDirectory()) return "hidden";
  }
  return null;
}

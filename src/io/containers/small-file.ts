/** A small file of a container, as its programs see it now. */
import { text } from "node:stream/consumers";
import type { ContainerFiles } from "../../backend/containers.ts";
import { ShoalError } from "../../lib/errors.ts";
import { isRegularFile, readTar } from "../tar/tar-reader.ts";

/** Longest file that is read; what is longer is no list of users. */
const bytesMax: number = 1024 * 1024;

/** The file's text; null where there is none, or no plain file. */
export async function readSmallFile(
  files: Pick<ContainerFiles, "read">,
  containerId: string,
  path: string,
): Promise<string | null> {
  try {
    const copy = await files.read(containerId, path);
    try {
      if (copy.status.size > bytesMax) return null;
      for await (const entry of readTar(copy.archive)) {
        return isRegularFile(entry) ? await text(entry.body) : null;
      }
      return null;
    } finally {
      await copy.close();
    }
  } catch (error) {
    if (error instanceof ShoalError && error.code === "not-found") return null;
    throw error;
  }
}

/** Reads the current contents of a small file in a container. */
import { text } from "node:stream/consumers";
import type { ContainerFiles } from "../../../backend/containers.ts";
import { isRegularFile, readTar } from "../../../io/tar/tar-reader.ts";
import { ShoalError } from "../../../lib/errors.ts";

/** The maximum file size. A larger file is not a plausible /etc/passwd or /etc/group. */
const bytesMax: number = 1024 * 1024;

/** Returns the file's text, or null if it is missing, too large or not a regular file. */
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

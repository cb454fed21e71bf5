/** A small file of a container, as its programs see it now. */
import { text } from "node:stream/consumers";
import { createTarDecoder } from "modern-tar";
import type { ContainerFiles } from "../../backend/containers.ts";
import { webStream } from "../../image/store/content/archive-spool.ts";
import { ShoalError } from "../../lib/errors.ts";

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
      const entries = webStream(copy.archive).pipeThrough(createTarDecoder());
      for await (const { header, body } of entries) {
        return header.type === "file" ? await text(body) : null;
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

/** Reads the tar archive of `shoal user context` or `docker context export`. */
import { Readable } from "node:stream";
import { isRegularFile, readTar } from "../../io/tar/tar-reader.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { NewContext } from "../context-store.ts";
import type { ContextMetadata } from "../docker-config.ts";

const tlsPath = /^tls\/docker\/((?:ca|cert|key)\.pem)$/;

/** Throws `invalid` unless the archive has a context with a daemon address. */
export async function readContextArchive(
  name: string,
  archive: Buffer,
  source: string,
): Promise<NewContext> {
  try {
    const tlsFiles: Record<string, Buffer> = {};
    let metadata: ContextMetadata = {};
    for await (const entry of readTar(Readable.from([archive]), { strict: true })) {
      if (!isRegularFile(entry)) continue;
      const content = Buffer.concat(await Readable.from(entry.body).toArray());
      const [, file] = tlsPath.exec(entry.path) ?? [];
      if (file !== undefined) tlsFiles[file] = content;
      else if (entry.path === "meta.json") metadata = JSON.parse(content.toString("utf8"));
    }
    const { Host, SkipTLSVerify } = metadata.Endpoints?.docker ?? {};
    if (typeof Host !== "string" || Host === "") throw new Error("it has no daemon address");
    const description = String(metadata.Metadata?.Description ?? "");
    const skipsTlsVerify = SkipTLSVerify === true;
    return { name, description, host: Host, swarmId: null, skipsTlsVerify, tlsFiles };
  } catch (error) {
    throw failure(
      "invalid",
      `importing a context from ${source}: ${errorMessage(error)}. Use the file that "shoal user context" or "docker context export" writes.`,
      error,
    );
  }
}

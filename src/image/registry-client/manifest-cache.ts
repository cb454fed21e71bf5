/**
 * Keeps the manifests and configurations that this node has downloaded, also for images that it does
 * not pull, because Docker Hub limits the downloads of manifests. Each file is named after its digest.
 */
import { createHash } from "node:crypto";
import { readdir, readFile, rm, stat, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { cachedManifestBytesMax, cachedManifestsMax } from "./limits.ts";

/** No method rejects, because a failure only costs another download. */
export class ManifestCache {
  readonly #directory: string;
  readonly #log: Pick<Log, "warn">;
  /** The names of the files, beginning with the least recently used one. */
  #names: Promise<Set<string>> | null = null;

  constructor(directory: string, log: Pick<Log, "warn">) {
    this.#directory = directory;
    this.#log = log;
  }

  async get(digest: string): Promise<Uint8Array | null> {
    const names = await this.#open();
    const name = digest.slice("sha256:".length);
    if (!names.delete(name)) return null;
    names.add(name);
    const path = join(this.#directory, name);
    try {
      const bytes = await readFile(path);
      // Files are written without a sync, so a crash can leave a partial one.
      if (hash(bytes) !== name) return null;
      await utimes(path, new Date(), new Date()).catch(() => {});
      return bytes;
    } catch {
      return null;
    }
  }

  async put(bytes: Uint8Array): Promise<void> {
    if (bytes.length > cachedManifestBytesMax) return;
    const names = await this.#open();
    const name = hash(bytes);
    names.delete(name);
    names.add(name);
    try {
      for (const oldest of names) {
        if (names.size <= cachedManifestsMax) break;
        names.delete(oldest);
        await rm(join(this.#directory, oldest), { force: true });
      }
      await makeDirectories(this.#directory, 0o700);
      await writeFile(join(this.#directory, name), bytes, { mode: 0o600 });
    } catch (error) {
      this.#log.warn({ error: errorMessage(error) }, "a manifest could not be cached");
    }
  }

  #open(): Promise<Set<string>> {
    this.#names ??= listByAge(this.#directory).then(
      (names) => new Set(names),
      () => new Set(),
    );
    return this.#names;
  }
}

async function listByAge(directory: string): Promise<readonly string[]> {
  const files: { readonly name: string; readonly usedAt: number }[] = [];
  for (const name of await readdir(directory)) {
    if (!/^[0-9a-f]{64}$/.test(name)) continue;
    files.push({ name, usedAt: (await stat(join(directory, name))).mtimeMs });
  }
  return files.sort((a, b) => a.usedAt - b.usedAt).map(({ name }) => name);
}

function hash(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

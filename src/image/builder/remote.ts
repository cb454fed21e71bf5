/** Downloads remote build contexts and ADD sources. */
import { createHash } from "node:crypto";
import { chmod, open, utimes } from "node:fs/promises";
import type { Downloader } from "../../io/http-client/download.ts";
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";

/** @limit Builds: File that `ADD` downloads, in bytes. */
const fileBytesMax: number = 16 * 1024 ** 3;

/** Returns true if a source is an HTTP or HTTPS URL rather than a path. */
export function isHttpUrl(text: string): boolean {
  return /^https?:\/\//i.test(text);
}

/** Returns true if a URL refers to a Git repository (moby builder/remotecontext/urlutil). */
export function isGitAddress(text: string): boolean {
  return /^(git:\/\/|git@|github\.com\/)|^[^?#]*\.git([?#]|$)/i.test(text);
}

/** Like `isGitAddress` for a source of ADD, where a name without a protocol is a local path. */
export function isGitSource(text: string): boolean {
  if (/^(git|ssh):\/\/|^git@.*:/i.test(text)) return true;
  return isHttpUrl(text) && /^[^?#]*\.git([?#]|$)/i.test(text);
}

/**
 * Downloads a file to `path` with the semantics of ADD: mode 0600, and the modification time
 * reported by the server.
 */
export async function download(
  downloader: Downloader,
  address: string,
  path: string,
  checksum: string | null,
  signal: AbortSignal,
): Promise<void> {
  const { body, modified } = await downloader.open(address, signal);
  const maskedUrl = maskCredentials(address);
  const hash = createHash("sha256");
  const file = await open(path, "wx", 0o600);
  try {
    let bytes = 0;
    for await (const chunk of body) {
      bytes += chunk.byteLength;
      if (bytes > fileBytesMax)
        throw failure(
          "invalid",
          `fetching ${maskedUrl}: the download exceeds the limit of ${fileBytesMax} bytes`,
        );
      hash.update(chunk);
      await file.writeFile(chunk);
    }
  } finally {
    await file.close();
  }
  const digest = `sha256:${hash.digest("hex")}`;
  if (checksum !== null && checksum !== digest) {
    throw failure("invalid", `digest mismatch for ${maskedUrl}: ${digest} instead of ${checksum}`);
  }
  await chmod(path, 0o600);
  // If the server reports no time, use the epoch so that the file is identical in every build.
  await utimes(path, modified ?? new Date(0), modified ?? new Date(0));
}

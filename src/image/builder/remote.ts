/** Files that a build fetches by their address: its context, and sources of ADD. */
import { createHash } from "node:crypto";
import { chmod, open, utimes } from "node:fs/promises";
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import type { Downloader } from "../registry-client/http/download.ts";

/** Largest file that is fetched, in bytes. */
const fileBytesMax: number = 16 * 1024 ** 3;

/** Whether a source is an address and no path. */
export function isAddress(text: string): boolean {
  return /^https?:\/\//i.test(text);
}

/** Whether an address means a git repository (moby builder/remotecontext/urlutil). */
export function isGitAddress(text: string): boolean {
  return /^(git:\/\/|git@|github\.com\/)|\.git(?:#.*)?$/i.test(text);
}

/** Fetches a file to `path` as ADD has it: for its owner alone, and as old as the server says. */
export async function download(
  downloader: Downloader,
  address: string,
  path: string,
  checksum: string | null,
  signal: AbortSignal,
): Promise<void> {
  const { body, modified } = await downloader.open(address, signal);
  const shown = maskCredentials(address);
  const hash = createHash("sha256");
  const file = await open(path, "wx", 0o600);
  try {
    let bytes = 0;
    for await (const chunk of body) {
      bytes += chunk.byteLength;
      if (bytes > fileBytesMax) throw failure("invalid", `fetching ${shown}: it is too large`);
      hash.update(chunk);
      await file.writeFile(chunk);
    }
  } finally {
    await file.close();
  }
  const digest = `sha256:${hash.digest("hex")}`;
  if (checksum !== null && checksum !== digest) {
    throw failure("invalid", `digest mismatch for ${shown}: ${digest} instead of ${checksum}`);
  }
  await chmod(path, 0o600);
  // A file without a time of its own is the same at every build.
  await utimes(path, modified ?? new Date(0), modified ?? new Date(0));
}

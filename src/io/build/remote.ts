/** Files that a build fetches by their address: its context, and sources of ADD. */
import { createHash } from "node:crypto";
import { chmod, open, utimes } from "node:fs/promises";
import { failure, messageOf, ShoalError } from "../../lib/errors.ts";

/** Largest file that is fetched, in bytes. */
const fileBytesMax: number = 16 * 1024 ** 3;

export interface Fetched {
  readonly body: AsyncIterable<Uint8Array>;
  readonly modified: Date | null;
}

/** Whether a source is an address and no path. */
export function isAddress(text: string): boolean {
  return /^https?:\/\//i.test(text);
}

/** Whether an address means a git repository (moby builder/remotecontext/urlutil). */
export function isGitAddress(text: string): boolean {
  return /^(git:\/\/|git@|github\.com\/)|\.git(?:#.*)?$/i.test(text);
}

/** Asks for a file. Rejects "invalid" with the reason. */
export async function fetchFile(address: string, signal: AbortSignal): Promise<Fetched> {
  const failed = (why: string, cause?: unknown) =>
    failure("invalid", `fetching ${address}: ${why}`, cause);
  if (!URL.canParse(address)) throw failed("it is no web address");
  try {
    const { ok, status, body, headers } = await fetch(address, { signal });
    if (!ok || body === null) throw failed(`the server answered with status ${status}`);
    const modified = Date.parse(headers.get("last-modified") ?? "");
    return {
      body,
      modified: Number.isNaN(modified) ? null : new Date(modified),
    };
  } catch (error) {
    if (error instanceof ShoalError || signal.aborted) throw error;
    // fetch says only that it failed; its cause says why.
    throw failed(messageOf(error instanceof Error && error.cause ? error.cause : error), error);
  }
}

/** Fetches a file to `path` as ADD has it: for its owner alone, and as old as the server says. */
export async function download(
  address: string,
  path: string,
  checksum: string | null,
  signal: AbortSignal,
): Promise<void> {
  const { body, modified } = await fetchFile(address, signal);
  const hash = createHash("sha256");
  const file = await open(path, "wx", 0o600);
  try {
    let bytes = 0;
    for await (const chunk of body) {
      bytes += chunk.byteLength;
      if (bytes > fileBytesMax) throw failure("invalid", `fetching ${address}: it is too large`);
      hash.update(chunk);
      await file.writeFile(chunk);
    }
  } finally {
    await file.close();
  }
  const digest = `sha256:${hash.digest("hex")}`;
  if (checksum !== null && checksum !== digest) {
    throw failure("invalid", `digest mismatch for ${address}: ${digest} instead of ${checksum}`);
  }
  await chmod(path, 0o600);
  // A file without a time of its own is the same at every build.
  await utimes(path, modified ?? new Date(0), modified ?? new Date(0));
}

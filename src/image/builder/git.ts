/** Git repositories as build contexts and sources of ADD, fetched by the node's `git`. */

import { execFile } from "node:child_process";
import { lstat, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { resolveWithin } from "../../io/files/link-free-path.ts";
import { removeRecursively } from "../../io/files/remove-tree.ts";
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import type { Downloader } from "../registry-client/http/download.ts";

const run = promisify(execFile);
/** Longest output of git that is read, in bytes. */
const outputBytesMax: number = 1024 * 1024;

interface GitAddress {
  readonly repository: string;
  /** A branch, a tag or a commit. */
  readonly reference: string;
  /** A directory in it; empty: all. */
  readonly directory: string;
}

/** Reads `https://host/repo.git#REF:DIRECTORY`, also `github.com/owner/repo`. */
function readAddress(address: string): GitAddress {
  const [whole = "", fragment = ""] = address.split("#", 2);
  if (/^git@|^ssh:/i.test(whole)) {
    throw failure("not-implemented", `${address}: git over SSH is not supported; use https`);
  }
  const repository = whole.startsWith("github.com/") ? `https://${whole}` : whole;
  const [reference = "", directory = ""] = fragment.split(":", 2);
  if (reference.startsWith("-")) {
    throw failure(
      "invalid",
      `${maskCredentials(address)}: ${reference} is no branch, tag or commit`,
    );
  }
  return { repository, reference: reference || "HEAD", directory };
}

/** Fetches one commit into the new directory `into`, with its submodules; answers where its files are. */
export async function fetchRepository(
  downloader: Downloader,
  address: string,
  into: string,
  keepsHistory: boolean,
  signal: AbortSignal,
): Promise<string> {
  const { repository, reference, directory } = readAddress(address);
  // The node's own settings and keys are nothing for those who build on it.
  const env = {
    ...downloader.gitEnvironment(),
    PATH: process.env["PATH"],
    HOME: into,
    GIT_ALLOW_PROTOCOL: "https:http:git",
    GIT_CONFIG_NOSYSTEM: "1",
    GIT_TERMINAL_PROMPT: "0",
  };
  const git = async (...args: readonly string[]) => {
    await run("git", ["-C", into, ...args], { env, signal, maxBuffer: outputBytesMax });
  };
  await mkdir(into, { mode: 0o755 });
  try {
    await git("init", "--quiet", "--template=");
    await git("fetch", "--quiet", "--depth", "1", "--", repository, reference);
    await git("checkout", "--quiet", "FETCH_HEAD");
    await git("submodule", "--quiet", "update", "--init", "--recursive", "--depth", "1");
  } catch (error) {
    if (signal.aborted) throw error;
    const { code, stderr } = error as { readonly code?: unknown; readonly stderr?: string };
    const why = code === "ENOENT" ? "git is not installed on this node" : stderr?.trim();
    throw failure("invalid", `fetching ${maskCredentials(address)}: ${why}`, error);
  }
  if (!keepsHistory) await removeRecursively(join(into, ".git"));
  const found = await resolveWithin(into, directory);
  if (found !== null && (await lstat(found)).isDirectory()) return found;
  throw failure(
    "invalid",
    `${maskCredentials(address)}: the repository has no directory ${directory}`,
  );
}

/** Fetches Git repositories for build contexts and ADD sources, using the node's `git` binary. */

import { lstat, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { resolveWithin } from "../../io/files/link-free-path.ts";
import { removeRecursively } from "../../io/files/remove-tree.ts";
import type { Downloader } from "../../io/http-client/download.ts";
import { execute } from "../../io/programs/execute.ts";
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";

/** Maximum size of the output read from `git`, in bytes. */
const outputBytesMax: number = 1024 * 1024;
/** The time limit of each `git` command. */
const gitTimeoutMs = 3_600_000;
/** How long an HTTP server may send nothing, in seconds. */
const stallSecondsMax = 180;

interface GitAddress {
  readonly repository: string;
  /** A branch, a tag or a commit. */
  readonly reference: string;
  /** A subdirectory of the repository, or empty for the whole repository. */
  readonly directory: string;
}

/** Parses `https://host/repo.git#REF:DIRECTORY` or the short form `github.com/owner/repo`. */
function parseGitAddress(address: string): GitAddress {
  const [url = "", fragment = ""] = address.split("#", 2);
  if (/^git@|^ssh:/i.test(url)) {
    throw failure("not-implemented", `${address}: git over SSH is not supported; use https`);
  }
  if (url.includes("?")) {
    throw failure(
      "not-implemented",
      `${maskCredentials(url.split("?")[0] ?? "")}: the query of a Git address is not supported; write ADDRESS#REFERENCE:DIRECTORY`,
    );
  }
  const repository = url.startsWith("github.com/") ? `https://${url}` : url;
  const [reference = "", directory = ""] = fragment.split(":", 2);
  if (reference.startsWith("-")) {
    throw failure(
      "invalid",
      `${maskCredentials(address)}: ${reference} is not a valid branch, tag or commit`,
    );
  }
  return { repository, reference: reference || "HEAD", directory };
}

/**
 * Fetches one commit and its submodules into the new directory `destination`. Returns the path of
 * the requested subdirectory. The ID of the commit, or of its tag, must begin with `commit`.
 */
export async function fetchRepository(
  downloader: Downloader,
  address: string,
  destination: string,
  { keepsHistory, commit }: { readonly keepsHistory: boolean; readonly commit: string | null },
  signal: AbortSignal,
): Promise<string> {
  const { repository, reference, directory } = parseGitAddress(address);
  // Builds must not have access to the node's own Git configuration and keys.
  const env = {
    ...downloader.gitEnvironment(),
    PATH: process.env["PATH"],
    HOME: destination,
    GIT_ALLOW_PROTOCOL: "https:http:git",
    GIT_CONFIG_NOSYSTEM: "1",
    GIT_HTTP_LOW_SPEED_LIMIT: "1",
    GIT_HTTP_LOW_SPEED_TIME: String(stallSecondsMax),
    GIT_TERMINAL_PROMPT: "0",
  };
  const git = async (...args: readonly string[]) => {
    const options = { env, signal, timeoutMs: gitTimeoutMs, outputBytesMax };
    const { outcome, problem, stdout } = await execute(
      "git",
      ["-C", destination, ...args],
      options,
    );
    if (problem === null) return stdout;
    signal.throwIfAborted();
    const reason = outcome === "missing" ? "git is not installed on this node" : problem;
    throw failure("invalid", `fetching ${maskCredentials(address)}: ${reason}`);
  };
  await mkdir(destination, { mode: 0o755 });
  await git("init", "--quiet", "--template=");
  await git("fetch", "--quiet", "--depth", "1", "--", repository, reference);
  if (commit !== null) {
    const ids = (await git("rev-parse", "FETCH_HEAD^{commit}", "FETCH_HEAD")).split("\n");
    if (!ids.some((id) => id.startsWith(commit)))
      throw failure("invalid", `expected checksum to match ${commit}, got ${ids[0]}`);
  }
  await git("checkout", "--quiet", "FETCH_HEAD");
  await git("submodule", "--quiet", "update", "--init", "--recursive", "--depth", "1");
  if (!keepsHistory) await removeRecursively(join(destination, ".git"));
  const subdirectory = await resolveWithin(destination, directory);
  if (subdirectory !== null && (await lstat(subdirectory)).isDirectory()) return subdirectory;
  throw failure(
    "invalid",
    `${maskCredentials(address)}: the repository has no directory ${directory}`,
  );
}

/** Locates or builds Shoal's Debian package for machines that run their own operating system. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { findProgramPaths } from "../io/programs/program-paths.ts";
import { failure } from "../lib/errors.ts";

const buildTimeoutMs = 1_800_000;

/**
 * Returns `explicitPath` if it is set. Otherwise builds a package from this checkout in `cache`,
 * unless the cached package is newer than the sources. Throws if Shoal is not running from a
 * checkout.
 */
export function packageFile(
  explicitPath: string | null,
  cache: string,
  log: (line: string) => void,
): string {
  if (explicitPath !== null) {
    const file = resolve(explicitPath);
    if (!existsSync(file)) throw failure("invalid", `open ${file}: no such file or directory`);
    return file;
  }
  const { core, daemon } = findProgramPaths();
  const checkout = dirname(dirname(daemon));
  const script = join(checkout, "script/package");
  if (!existsSync(script)) {
    throw failure(
      "invalid",
      "this driver needs Shoal's Debian package: specify --package FILE or set SHOAL_PACKAGE",
    );
  }
  const directory = join(cache, "package");
  const cached = findNewestDeb(directory);
  const sources = [core, ...["src", "package", "package.json"].map((name) => join(checkout, name))];
  if (cached !== null && statSync(cached).mtimeMs > Math.max(...sources.map(latestMtime)))
    return cached;
  log("Building Shoal's package from this checkout...");
  mkdirSync(directory, { recursive: true });
  const build = spawnSync(script, [directory], {
    env: { ...process.env, SHOAL_CORE: core, SHOAL_ANY_NODE: "1" },
    stdio: ["ignore", "pipe", "pipe"],
    encoding: "utf8",
    timeout: buildTimeoutMs,
    killSignal: "SIGKILL",
  });
  const file = findNewestDeb(directory);
  if (build.status !== 0 || file === null) {
    const output = `${build.stderr ?? ""}${build.stdout ?? ""}`.trim() || build.error?.message;
    throw failure("internal", `building Shoal's package with ${script}: ${output}`);
  }
  return file;
}

function findNewestDeb(directory: string): string | null {
  if (!existsSync(directory)) return null;
  const files = readdirSync(directory).filter((name) => name.endsWith(".deb"));
  const newestFirst = files
    .map((name) => join(directory, name))
    .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
  return newestFirst[0] ?? null;
}

/** Returns the modification time of a file, or of the newest file in a directory tree. */
function latestMtime(path: string): number {
  const stats = statSync(path);
  if (!stats.isDirectory()) return stats.mtimeMs;
  return Math.max(0, ...readdirSync(path).map((name) => latestMtime(join(path, name))));
}

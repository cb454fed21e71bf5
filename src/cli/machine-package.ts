/** Shoal's own Debian package, for machines that have a system of their own. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { ownPrograms } from "../daemon/program-paths.ts";
import { failure } from "../lib/errors.ts";

/**
 * The file that `given` names; else one made from this checkout, in `cache`, again when the code is newer. An installed Shoal has no
 * package to give and says so.
 */
export function packageFile(
  given: string | null,
  cache: string,
  say: (line: string) => void,
): string {
  if (given !== null) {
    const file = resolve(given);
    if (!existsSync(file)) throw failure("invalid", `open ${file}: no such file or directory`);
    return file;
  }
  const { core, daemon } = ownPrograms();
  const checkout = dirname(dirname(daemon));
  const script = join(checkout, "script/package");
  if (!existsSync(script)) {
    throw failure(
      "invalid",
      "machines of this driver install Shoal's Debian package: say --package FILE, or set SHOAL_PACKAGE",
    );
  }
  const folder = join(cache, "package");
  const made = debIn(folder);
  const sources = [core, ...["src", "package", "package.json"].map((name) => join(checkout, name))];
  if (made !== null && statSync(made).mtimeMs > Math.max(...sources.map(newest))) return made;
  say("Making Shoal's package from this checkout...");
  mkdirSync(folder, { recursive: true });
  const packed = spawnSync(script, [folder], {
    env: { ...process.env, SHOAL_CORE: core },
    stdio: ["ignore", "pipe", "pipe"],
    encoding: "utf8",
  });
  const file = debIn(folder);
  if (packed.status !== 0 || file === null) {
    const said = `${packed.stderr ?? ""}${packed.stdout ?? ""}`.trim();
    throw failure("internal", `making Shoal's package with ${script}: ${said}`);
  }
  return file;
}

function debIn(folder: string): string | null {
  if (!existsSync(folder)) return null;
  const files = readdirSync(folder).filter((name) => name.endsWith(".deb"));
  const newestFirst = files
    .map((name) => join(folder, name))
    .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
  return newestFirst[0] ?? null;
}

/** When the newest file of a folder, or the file itself, was changed. */
function newest(path: string): number {
  const own = statSync(path);
  if (!own.isDirectory()) return own.mtimeMs;
  return Math.max(0, ...readdirSync(path).map((name) => newest(join(path, name))));
}

/** Finds the dockerd that tests and comparisons run beside Shoal. It is the first one on PATH. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

export interface Dockerd {
  readonly path: string;
  readonly version: string;
  /** The first part of the version, such as 20 or 29. */
  readonly major: number;
}

/** Debian installs dockerd in a directory that is not on every PATH. */
const path = [...(process.env["PATH"] ?? "").split(delimiter), "/usr/sbin"]
  .map((directory) => join(directory, "dockerd"))
  .find((candidate) => existsSync(candidate));
const versionTimeoutMs = 30_000;
let found: Dockerd | undefined;

export const hasDockerd: boolean = path !== undefined;

export function getDockerd(): Dockerd {
  if (path === undefined) throw new Error("dockerd is not on PATH");
  if (found !== undefined) return found;
  const output = execFileSync(path, ["--version"], { encoding: "utf8", timeout: versionTimeoutMs });
  const [, version, major] = /version ((\d+)[^\s,]*)/.exec(output) ?? [];
  if (version === undefined) throw new Error(`${path} reports no version number: ${output}`);
  found = { path, version, major: Number(major) };
  return found;
}

/** Facts of the host that containers depend on: its resolver, its paths, its processes. */

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { access, readdir, readFile, realpath } from "node:fs/promises";
import { hostname } from "node:os";
import { promisify } from "node:util";
import { parseResolvConf } from "../../engine/containers/etc-files.ts";
import type { HostFacts } from "../../engine/containers/records.ts";
import { failure } from "../../lib/errors.ts";
import { cgroupSupport } from "../native/cgroup-support.ts";
import { createBindSource, type EnginePaths, resolveBindSource } from "./bind-sources.ts";
import { deviceFiles } from "./device-files.ts";
import { devicesAt } from "./devices.ts";

/** How long `ps` may take. */
const psTimeoutMs = 5_000;
/** Most output of `ps`, in bytes. */
const psBytesMax: number = 16 * 1024 * 1024;

/** The value that stands for no limit: the kernel's greatest number of open files (fs.nr_open). */
const openFilesUnlimited = 1_048_576;

/** Where the kernel has a directory for each processor. */
const processorsDirectory = "/sys/devices/system/cpu";

const run = promisify(execFile);

type StaticFacts = Omit<HostFacts, "appArmorProfile">;

export function createHostFacts(engine: EnginePaths): StaticFacts {
  return { ...hostFacts, bindSource: (path) => resolveBindSource(engine, path) };
}

/** Looked for once, as dockerd does: it is one question to the kernel for each processor. */
let heatPaths: Promise<readonly string[]> | null = null;

/** Small files that each container's start needs are read at once: four trips to the thread pool cost more than the read. */
export const hostFacts: StaticFacts = {
  async resolvConf() {
    try {
      return parseResolvConf(readFileSync("/etc/resolv.conf", "utf8"));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      return { nameservers: [], search: [], options: [] };
    }
  },
  async hostsFile() {
    return await readFile("/etc/hosts", "utf8").catch(() => "127.0.0.1\tlocalhost\n");
  },
  hostname,
  async exists(path) {
    return await access(path).then(
      () => true,
      () => false,
    );
  },
  createBindSource,
  bindSource: (path) => Promise.resolve(path),
  async openFilesMax() {
    const limits = readFileSync("/proc/self/limits", "utf8");
    const hard = /^Max open files\s+\S+\s+(\S+)/m.exec(limits)?.[1] ?? "";
    return /^\d+$/.test(hard) ? Number(hard) : openFilesUnlimited;
  },
  cgroupSupport,
  thermalThrottlePaths() {
    heatPaths ??= heatPathsBelow(processorsDirectory);
    return heatPaths;
  },
  devices: devicesAt,
  deviceFiles: () => deviceFiles(),
  realPath: (path) => realpath(path),
  mountInfo: () => readFile("/proc/self/mountinfo", "utf8"),
  async ps(args) {
    try {
      const { stdout } = await run("ps", [...args], {
        timeout: psTimeoutMs,
        maxBuffer: psBytesMax,
      });
      return stdout;
    } catch (error) {
      const { stderr = "", code } = error as { stderr?: string; code?: unknown };
      const [reason = ""] = stderr.trim().split("\n");
      const why = code === "ENOENT" ? "it is not installed (package procps)" : reason;
      throw failure("invalid", `ps: ${why || `exit status ${String(code)}`}`, error);
    }
  },
};

/** `thermal_throttle` of each processor in `directory` that has one; many virtual machines have none. */
export async function heatPathsBelow(directory: string): Promise<readonly string[]> {
  const names = await readdir(directory).catch(() => []);
  const paths = names
    .filter((name) => /^cpu\d+$/.test(name))
    .map((name) => `${directory}/${name}/thermal_throttle`);
  const there = await Promise.all(paths.map((path) => hostFacts.exists(path)));
  return paths.filter((_, index) => there[index]);
}

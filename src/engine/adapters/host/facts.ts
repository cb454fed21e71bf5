/**
 * Provides the host information that containers depend on, such as its resolver settings, paths and
 * processes.
 */

import { existsSync, readFileSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { hostname } from "node:os";
import { cgroupSupport } from "../../../io/native/cgroup-support.ts";
import { execute } from "../../../io/programs/execute.ts";
import {
  nullUnlessBlocked,
  realpath,
  requireResponsive,
  stat,
} from "../../../io/user-paths/user-paths.ts";
import { failure } from "../../../lib/errors.ts";
import { parseResolvConf } from "../../containers/etc-files.ts";
import type { HostFacts } from "../../containers/records.ts";
import { createBindSource, type EnginePaths, resolveBindSource } from "./bind-sources.ts";
import { deviceFiles } from "./device-files.ts";
import { devicesAt } from "./devices.ts";

/** The errors of a mount whose server or FUSE process is gone. They do not mean that a path is missing. */
const disconnectedCodes = ["ENOTCONN", "ECONNABORTED", "EHOSTDOWN", "ETIMEDOUT"];

/** The timeout for `ps`. */
const psTimeoutMs = 5_000;
/** The maximum size of the output of `ps`. */
const psBytesMax: number = 16 * 1024 * 1024;

/**
 * The value used when the limit is "unlimited": the kernel's default maximum number of open files
 * (fs.nr_open).
 */
const openFilesUnlimited = 1_048_576;

/** The directory in which the kernel has a subdirectory for each CPU. */
const cpuDirectory = "/sys/devices/system/cpu";

type StaticFacts = Omit<HostFacts, "appArmorProfile">;

export function createHostFacts(engine: EnginePaths): StaticFacts {
  return { ...hostFacts, bindSource: (path) => resolveBindSource(engine, path) };
}

/** The paths are looked up only once, as in dockerd, because that takes one system call per CPU. */
let cachedThrottlePaths: Promise<readonly string[]> | null = null;

/**
 * The small files that every container start needs are read synchronously, because four round trips
 * to the thread pool cost more than the read.
 */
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
  hasSelinux: () => existsSync("/sys/fs/selinux/enforce"),
  async exists(path) {
    const stats = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (!disconnectedCodes.includes(error.code ?? "")) return nullUnlessBlocked(error);
      const reason = `its file system is disconnected (${error.code}); mount it again`;
      throw failure("unavailable", `waiting for ${path}: ${reason}`, error);
    });
    return stats !== null;
  },
  requireResponsive: (path) => requireResponsive(path),
  createBindSource,
  bindSource: (path) => Promise.resolve(path),
  async openFilesMax() {
    const limits = readFileSync("/proc/self/limits", "utf8");
    const hardLimit = /^Max open files\s+\S+\s+(\S+)/m.exec(limits)?.[1] ?? "";
    return /^\d+$/.test(hardLimit) ? Number(hardLimit) : openFilesUnlimited;
  },
  cgroupSupport,
  thermalThrottlePaths() {
    cachedThrottlePaths ??= findThermalThrottlePaths(cpuDirectory);
    return cachedThrottlePaths;
  },
  devices: devicesAt,
  deviceFiles: () => deviceFiles(),
  realPath: (path) => realpath(path),
  mountInfo: () => readFile("/proc/self/mountinfo", "utf8"),
  async ps(args) {
    const options = { timeoutMs: psTimeoutMs, outputBytesMax: psBytesMax };
    const { outcome, problem, stdout } = await execute("ps", args, options);
    if (problem === null) return stdout;
    const hint = outcome === "missing" ? " (package procps)" : "";
    throw failure("invalid", `ps: ${problem.split("\n")[0]}${hint}`);
  },
};

/**
 * Returns the `thermal_throttle` path of each CPU in `directory` that has one. Many virtual
 * machines have none.
 */
export async function findThermalThrottlePaths(directory: string): Promise<readonly string[]> {
  const names = await readdir(directory).catch(() => []);
  const paths = names
    .filter((name) => /^cpu\d+$/.test(name))
    .map((name) => `${directory}/${name}/thermal_throttle`);
  return paths.filter((path) => existsSync(path));
}

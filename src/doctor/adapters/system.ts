/** Reads the facts about the kernel, the cgroups, the data root, the clock and installed programs. */
import { existsSync, readFileSync, realpathSync, statfsSync, statSync } from "node:fs";
import { release } from "node:os";
import { dirname } from "node:path";
import { gunzipSync } from "node:zlib";
import { readDirectoryNames, readText, toolOutput, tryRead } from "../../io/host/read.ts";
import { cgroupSupport } from "../../io/native/cgroup-support.ts";
import type { HostFacts, KernelFacts, ProgramFacts } from "../types.ts";

/** While the clock is not synchronized, adjtimex(2) reports this value as `maxerror`. */
const unsynchronizedErrorUs = 16_000_000;

export function readKernel(): KernelFacts {
  const version = release();
  return {
    release: version,
    loaded: readDirectoryNames("/sys/module"),
    config:
      tryRead(() => gunzipSync(readFileSync("/proc/config.gz")).toString()) ??
      readText(`/boot/config-${version}`),
    builtIn: readText(`/lib/modules/${version}/modules.builtin`),
    installed: readText(`/lib/modules/${version}/modules.dep`),
  };
}

export function readOsRelease(): string | null {
  return readText("/etc/os-release");
}

export function readCgroups(): HostFacts["cgroups"] {
  return tryRead(cgroupSupport) ?? { unavailable: "The cgroup file system is not readable." };
}

/** Inspects the data root or, if it does not exist yet, the directory in which it would be created. */
export async function readStorage(dataRoot: string): Promise<HostFacts["storage"]> {
  const unreadable = { unavailable: `This user cannot inspect ${dataRoot}.` };
  let existingPath = dataRoot;
  while (!existsSync(existingPath)) {
    existingPath = dirname(existingPath);
    // The trailing dot requires search permission. Without that permission, an entry can appear to
    // be missing although it exists.
    if (existsSync(existingPath) && !existsSync(`${existingPath}/.`)) return unreadable;
  }
  const path = tryRead(() => realpathSync(existingPath));
  const space = tryRead(() => statfsSync(existingPath));
  const mount = (readText("/proc/self/mounts") ?? "")
    .split("\n")
    .map((line) => {
      const [, escaped = "", type = "", options = ""] = line.split(" ");
      const point = escaped.replace(/\\(\d{3})/g, (_, code) =>
        String.fromCharCode(Number.parseInt(code, 8)),
      );
      return { point, type, options: options.split(",") };
    })
    .filter(({ point }) => point === "/" || (point !== "" && `${path}/`.startsWith(`${point}/`)))
    .sort((a, b) => a.point.length - b.point.length)
    .at(-1);
  if (path === null || space === null || mount === undefined) return unreadable;
  const xfs = mount.type === "xfs" ? await toolOutput("xfs_info", mount.point) : null;
  return {
    dataRoot,
    isOpen: existingPath === dataRoot && ((tryRead(() => statSync(path).mode) ?? 0) & 0o001) !== 0,
    type: mount.type,
    readOnly: mount.options.includes("ro"),
    xfsFileTypes: xfs === null ? null : xfs.includes("ftype=1"),
    freeBytes: space.bavail * space.bsize,
    freeInodes: space.files === 0 ? null : space.ffree,
  };
}

/**
 * Reads whether the clock is synchronized. Both tools report the kernel's state from adjtimex(2)
 * and send no network requests.
 */
export async function readClock(): Promise<HostFacts["clock"]> {
  const state = await toolOutput("timedatectl", "show", "--property=NTPSynchronized");
  if (state?.includes("=")) return { synchronized: state.includes("=yes") };
  const errorUs = /maxerror:\s*(\d+)/.exec((await toolOutput("busybox", "adjtimex")) ?? "")?.[1];
  if (errorUs !== undefined) return { synchronized: Number(errorUs) < unsynchronizedErrorUs };
  return { unavailable: "Reading the clock's state requires timedatectl or busybox." };
}

export async function readPrograms(): Promise<ProgramFacts> {
  const [rsync, restic, haproxy, iptables, mount] = await Promise.all([
    toolOutput("rsync", "--version"),
    toolOutput("restic", "version"),
    toolOutput("haproxy", "-v"),
    toolOutput("iptables", "--version"),
    toolOutput("mount", "--version"),
  ]);
  return { rsync, restic, haproxy, iptables, mount };
}

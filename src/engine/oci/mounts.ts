/** Mounts of a container: docker's own file systems, the files below /etc, then those that its user asks for. */
import type { Mount } from "../../model/task.ts";
import { mergeTmpfsOptions } from "../../model/tmpfs-options.ts";
import type { OciMount } from "../../wire/oci.ts";
import type { OciInput } from "./input.ts";
import { isHosts } from "./namespaces.ts";

/** Size of /dev/shm, in bytes. */
export const shmBytes: number = 64 * 1024 * 1024;
const shm = "/dev/shm";
const safe = ["nosuid", "noexec", "nodev"];

/** Where docker, too, puts its init. */
export const initTarget = "/sbin/docker-init";

export function mountsOf(input: OciInput, hasInit: boolean): readonly OciMount[] {
  const taken = new Set(input.spec.mounts.map((item) => item.target));
  return [
    ...defaultMounts(input)
      // A mount of the user takes the place of docker's own.
      .filter(({ destination }) => !taken.has(destination))
      .filter(({ destination }) => !(taken.has("/dev") && destination.startsWith("/dev/"))),
    ...byDepth([
      ...etcMounts(input, taken),
      ...input.spec.mounts.map(mountOf),
      ...(hasInit ? [mount(initTarget, "bind", input.initPath, ["bind", "rprivate", "ro"])] : []),
      ...(input.hostParts?.requested?.mounts ?? []).map(({ hostPath, containerPath, options }) =>
        mount(containerPath, "bind", hostPath, options.length === 0 ? ["rbind", "ro"] : options),
      ),
      ...input.files.map(({ target, path }) =>
        mount(target, "bind", path, ["rbind", "rprivate", "ro"]),
      ),
    ]),
  ];
}

function defaultMounts(input: OciInput): readonly OciMount[] {
  const { host } = input;
  const privileged = host?.privileged ?? false;
  const writableGroups =
    privileged ||
    (host?.securityOptions ?? []).some((text) => /^writable-cgroups(=true)?$/.test(text));
  return [
    mount("/proc", "proc", "proc", safe),
    mount("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
    mount("/dev/pts", "devpts", "devpts", [
      "nosuid",
      "noexec",
      "newinstance",
      "ptmxmode=0666",
      "mode=0620",
      "gid=5",
    ]),
    mount("/sys", "sysfs", "sysfs", [...safe, ...(privileged ? [] : ["ro"])]),
    mount("/sys/fs/cgroup", "cgroup", "cgroup", [...(writableGroups ? [] : ["ro"]), ...safe]),
    mount("/dev/mqueue", "mqueue", "mqueue", safe),
    ...sharedMemory(input),
  ];
}

/** /dev/shm belongs to the ipc namespace: whoever shares one shares the other. */
function sharedMemory(input: OciInput): readonly OciMount[] {
  const { host } = input;
  if (host?.ipcMode === "none") return [];
  if (isHosts(input, "ipc")) return [mount(shm, "bind", shm, ["rbind", "rprivate"])];
  if (input.sharedMemory !== undefined) {
    return [mount(shm, "bind", input.sharedMemory, ["bind", "rprivate", ...safe])];
  }
  const size = host?.shmBytes || input.spec.defaultShmBytes || shmBytes;
  return [mount(shm, "tmpfs", "shm", [...safe, "mode=1777", `size=${size}`])];
}

function etcMounts(input: OciInput, taken: ReadonlySet<string>): readonly OciMount[] {
  const files = [
    ["/etc/resolv.conf", input.etc.resolvConf],
    ["/etc/hostname", input.etc.hostname],
    ["/etc/hosts", input.etc.hosts],
  ] as const;
  return files
    .filter(([target]) => !taken.has(target))
    .map(([target, source]) =>
      mount(target, "bind", source, ["rbind", "rprivate", ...(input.spec.readOnly ? ["ro"] : [])]),
    );
}

function mountOf(item: Mount): OciMount {
  if (item.kind !== "tmpfs") {
    return mount(item.target, "bind", item.source ?? "", [
      item.nonRecursive ? "bind" : "rbind",
      item.propagation ?? "rprivate",
      // Docker's read-only holds for what is mounted below the source too.
      ...(item.readOnly ? [item.nonRecursive || item.writableBelow === true ? "ro" : "rro"] : []),
    ]);
  }
  const options = [
    "noexec",
    "nosuid",
    "nodev",
    "rprivate",
    ...(item.readOnly ? ["ro"] : []),
    ...(item.sizeBytes === null || item.sizeBytes === 0 ? [] : [`size=${item.sizeBytes}`]),
    ...(item.mode === null ? [] : [`mode=${item.mode.toString(8)}`]),
  ];
  const asked = item.tmpfsOptions ?? [];
  return mount(
    item.target,
    "tmpfs",
    "tmpfs",
    asked.length === 0 ? options : mergeTmpfsOptions([...options, ...asked]),
  );
}

/** A mount must not hide one below it: shorter paths first, otherwise as given. */
function byDepth(mounts: readonly OciMount[]): readonly OciMount[] {
  const depth = (item: OciMount) =>
    item.destination.split("/").filter((part) => part !== "").length;
  return mounts.toSorted((a, b) => depth(a) - depth(b));
}

function mount(
  destination: string,
  type: string,
  source: string,
  options: readonly string[],
): OciMount {
  return { destination, type, source, options };
}

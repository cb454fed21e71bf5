/**
 * Builds a container's mounts: Docker's default file systems, the files under /etc, and the mounts
 * that the user requested.
 */
import type { Mount } from "../../model/task.ts";
import { mergeTmpfsOptions } from "../../model/tmpfs-options.ts";
import type { OciMount } from "../../wire/oci.ts";
import type { OciInput } from "./input.ts";
import { usesHostNamespace } from "./namespaces.ts";

/** The default size of /dev/shm. */
export const defaultShmSizeBytes: number = 64 * 1024 * 1024;
const shmPath = "/dev/shm";
const restrictiveOptions = ["nosuid", "noexec", "nodev"];

/** The path of the init program in the container, the same as in Docker. */
export const initTarget = "/sbin/docker-init";

export function buildMounts(input: OciInput, hasInit: boolean): readonly OciMount[] {
  const userTargets = new Set(input.spec.mounts.map((item) => item.target));
  return [
    ...defaultMounts(input)
      // A user's mount replaces the default mount at the same path.
      .filter(({ destination }) => !userTargets.has(destination))
      .filter(({ destination }) => !(userTargets.has("/dev") && destination.startsWith("/dev/"))),
    ...sortByDepth([
      ...etcMounts(input, userTargets),
      ...input.spec.mounts.map(toOciMount),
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
  const hasWritableCgroups =
    privileged ||
    (host?.securityOptions ?? []).some((text) => /^writable-cgroups(=true)?$/.test(text));
  return [
    mount("/proc", "proc", "proc", restrictiveOptions),
    mount("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
    mount("/dev/pts", "devpts", "devpts", [
      "nosuid",
      "noexec",
      "newinstance",
      "ptmxmode=0666",
      "mode=0620",
      "gid=5",
    ]),
    mount("/sys", "sysfs", "sysfs", [...restrictiveOptions, ...(privileged ? [] : ["ro"])]),
    mount("/sys/fs/cgroup", "cgroup", "cgroup", [
      ...(hasWritableCgroups ? [] : ["ro"]),
      ...restrictiveOptions,
    ]),
    mount("/dev/mqueue", "mqueue", "mqueue", restrictiveOptions),
    ...sharedMemoryMounts(input),
  ];
}

/** Returns the /dev/shm mount. Containers that share an IPC namespace also share /dev/shm. */
function sharedMemoryMounts(input: OciInput): readonly OciMount[] {
  const { host } = input;
  if (host?.ipcMode === "none") return [];
  if (usesHostNamespace(input, "ipc"))
    return [mount(shmPath, "bind", shmPath, ["rbind", "rprivate"])];
  if (input.sharedMemory !== undefined) {
    return [
      mount(shmPath, "bind", input.sharedMemory, ["bind", "rprivate", ...restrictiveOptions]),
    ];
  }
  const size = host?.shmBytes || input.spec.defaultShmBytes || defaultShmSizeBytes;
  return [mount(shmPath, "tmpfs", "shm", [...restrictiveOptions, "mode=1777", `size=${size}`])];
}

function etcMounts(input: OciInput, userTargets: ReadonlySet<string>): readonly OciMount[] {
  const files = [
    ["/etc/resolv.conf", input.etc.resolvConf],
    ["/etc/hostname", input.etc.hostname],
    ["/etc/hosts", input.etc.hosts],
  ] as const;
  return files
    .filter(([target]) => !userTargets.has(target))
    .map(([target, source]) =>
      mount(target, "bind", source, ["rbind", "rprivate", ...(input.spec.readOnly ? ["ro"] : [])]),
    );
}

function toOciMount(item: Mount): OciMount {
  if (item.kind !== "tmpfs") {
    return mount(item.target, "bind", item.source ?? "", [
      item.nonRecursive ? "bind" : "rbind",
      item.propagation ?? "rprivate",
      // In Docker, read-only also applies to the mounts below the source.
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
  const requested = item.tmpfsOptions ?? [];
  return mount(
    item.target,
    "tmpfs",
    "tmpfs",
    requested.length === 0 ? options : mergeTmpfsOptions([...options, ...requested]),
  );
}

/**
 * Sorts mounts by path depth, so that no mount hides one below it. Mounts of equal depth keep their
 * order.
 */
function sortByDepth(mounts: readonly OciMount[]): readonly OciMount[] {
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

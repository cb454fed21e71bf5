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
      ...input.spec.mounts.map((mount) => toOciMount(mount, input)),
      ...(hasInit
        ? [buildMount(initTarget, "bind", input.initPath, ["bind", "rprivate", "ro"])]
        : []),
      ...(input.resolvedDevices?.cdiEdits?.mounts ?? []).map(
        ({ hostPath, containerPath, options }) =>
          buildMount(
            containerPath,
            "bind",
            hostPath,
            options.length === 0 ? ["rbind", "ro"] : options,
          ),
      ),
      ...input.files.map(({ target, path }) =>
        buildMount(target, "bind", path, ["rbind", "rprivate", "ro"]),
      ),
    ]),
  ];
}

function defaultMounts(input: OciInput): readonly OciMount[] {
  const { host: hostConfig } = input;
  const privileged = hostConfig?.privileged ?? false;
  const hasWritableCgroups =
    privileged ||
    (hostConfig?.securityOptions ?? []).some((text) => /^writable-cgroups(=true)?$/.test(text));
  return [
    buildMount("/proc", "proc", "proc", restrictiveOptions),
    buildMount("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
    buildMount("/dev/pts", "devpts", "devpts", [
      "nosuid",
      "noexec",
      "newinstance",
      "ptmxmode=0666",
      "mode=0620",
      "gid=5",
    ]),
    buildMount("/sys", "sysfs", "sysfs", [...restrictiveOptions, ...(privileged ? [] : ["ro"])]),
    buildMount("/sys/fs/cgroup", "cgroup", "cgroup", [
      ...(hasWritableCgroups ? [] : ["ro"]),
      ...restrictiveOptions,
    ]),
    buildMount("/dev/mqueue", "mqueue", "mqueue", restrictiveOptions),
    ...sharedMemoryMounts(input),
  ];
}

/** Returns the /dev/shm mount. Containers that share an IPC namespace also share /dev/shm. */
function sharedMemoryMounts(input: OciInput): readonly OciMount[] {
  const { host: hostConfig } = input;
  if (hostConfig?.ipcMode === "none") return [];
  if (usesHostNamespace(input, "ipc"))
    return [buildMount(shmPath, "bind", shmPath, ["rbind", "rprivate"])];
  if (input.sharedMemory !== undefined) {
    return [
      buildMount(shmPath, "bind", input.sharedMemory, ["bind", "rprivate", ...restrictiveOptions]),
    ];
  }
  const size = hostConfig?.shmBytes || input.spec.defaultShmBytes || defaultShmSizeBytes;
  return [
    buildMount(shmPath, "tmpfs", "shm", [...restrictiveOptions, "mode=1777", `size=${size}`]),
  ];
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
      buildMount(target, "bind", source, [
        "rbind",
        "rprivate",
        ...(input.idMapping ? ["idmap"] : []),
        ...(input.spec.readOnly ? ["ro"] : []),
      ]),
    );
}

function toOciMount(userMount: Mount, { idMapping }: OciInput): OciMount {
  if (userMount.kind !== "tmpfs") {
    return buildMount(userMount.target, "bind", userMount.source ?? "", [
      userMount.nonRecursive ? "bind" : "rbind",
      userMount.propagation ?? "rprivate",
      ...(idMapping && userMount.mapIds ? ["ridmap"] : []),
      // In Docker, read-only also applies to the mounts below the source.
      ...(userMount.readOnly
        ? [userMount.nonRecursive || userMount.writableBelow === true ? "ro" : "rro"]
        : []),
    ]);
  }
  const options = [
    "noexec",
    "nosuid",
    "nodev",
    "rprivate",
    ...(userMount.readOnly ? ["ro"] : []),
    ...(userMount.sizeBytes === null || userMount.sizeBytes === 0
      ? []
      : [`size=${userMount.sizeBytes}`]),
    ...(userMount.mode === null ? [] : [`mode=${userMount.mode.toString(8)}`]),
  ];
  const requested = userMount.tmpfsOptions ?? [];
  return buildMount(
    userMount.target,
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

function buildMount(
  destination: string,
  type: string,
  source: string,
  options: readonly string[],
): OciMount {
  return { destination, type, source, options };
}

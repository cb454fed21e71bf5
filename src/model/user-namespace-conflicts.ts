/** Finds the settings of a service that need the host's IDs, or that do less in a user namespace. */

import { normalizeCapability } from "../features/access/model/user.ts";
import { cleanPath } from "../lib/clean-path.ts";
import { readLabel, shoalLabels } from "./labels.ts";
import { isBuiltInRuntime } from "./runtimes.ts";
import type { ServiceSpec } from "./service.ts";
import type { ContainerSpec, Mount } from "./task.ts";
import { withSpecOptions } from "./task-options.ts";
import { bindsHostPath, isRemoteFileSystem } from "./task-volumes.ts";
import { idsPerNamespace } from "./user-namespace.ts";

/** The kernel checks these only in the host's user namespace. */
const hostCapabilities: readonly string[] =
  "ALL AUDIT_CONTROL AUDIT_READ BLOCK_SUSPEND BPF LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE PERFMON SYSLOG SYS_MODULE SYS_PACCT SYS_RAWIO SYS_TIME SYS_TTY_CONFIG WAKE_ALARM".split(
    " ",
  );
/** In a user namespace, these no longer let a process exceed its ulimits. */
const ulimitCapabilities = [
  { name: "IPC_LOCK", ulimit: "memlock" },
  { name: "SYS_NICE", ulimit: "nice" },
  { name: "SYS_RESOURCE", ulimit: "nofile" },
] as const;
const daemonSocketPattern = /\/(docker|shoal)\.sock$|^(\/var)?\/run\/shoal$/;

export interface HostSetting {
  /** Completes the sentence "... needs the host's IDs". */
  readonly setting: string;
  /** An imperative clause that resolves the conflict and keeps the user namespace. */
  readonly remedy: string;
}

/** Returns the first setting that cannot work in a user namespace, or null. */
export function findHostSetting(spec: ServiceSpec): HostSetting | null {
  for (const found of listHostSettings(spec)) return found;
  return null;
}

function* listHostSettings({ labels, task }: ServiceSpec): Generator<HostSetting> {
  const removable = (setting: string) => ({ setting, remedy: "remove that setting" });
  const options = readLabel(shoalLabels.containerOptions, labels) ?? {};
  const container = withSpecOptions(task.container, options);
  if (options.privileged) yield removable("privileged mode");
  if (task.networks.some(({ target }) => target === "host")) {
    yield { setting: "the host network", remedy: "publish its ports instead" };
  }
  for (const key of ["pid", "ipc"] as const) {
    if (options[key] === "host") yield removable(`"${key}: host"`);
  }
  for (const key of ["devices", "device_cgroup_rules"] as const) {
    if (options[key]?.length) yield removable(`the option ${key}`);
  }
  for (const label of [shoalLabels.devices, shoalLabels.reserveDevices]) {
    if (readLabel<unknown>(label, labels) !== null) yield removable(`the label ${label.key}`);
  }
  const runtime = readLabel(shoalLabels.runtime, labels);
  if (runtime !== null && !isBuiltInRuntime(runtime)) yield removable(`the runtime ${runtime}`);
  for (const name of container.capabilityAdd.map(normalizeCapability)) {
    if (hostCapabilities.includes(name)) yield removable(`the capability ${name}`);
  }
  for (const mount of container.mounts) {
    if (daemonSocketPattern.test(cleanPath(getHostPath(mount) ?? "/"))) {
      const remedy = `use the label ${shoalLabels.api.key}=discover instead`;
      yield { setting: `the mount of the daemon's socket at ${quote(mount.target)}`, remedy };
    }
    const type = mount.volume?.driver?.options["type"] ?? "";
    if (isRemoteFileSystem(type)) {
      yield {
        setting: `the ${type} volume at ${quote(mount.target)}`,
        remedy: "use a local volume",
      };
    }
  }
  const stepUsers = (readLabel(shoalLabels.preStart, labels) ?? []).map(
    ({ user }) => ["the user of a release step", user ?? ""] as const,
  );
  for (const [place, text] of [...listIds(container), ...stepUsers]) {
    const id = text.split(":", 2).find((one) => /^\d+$/.test(one) && +one >= idsPerNamespace);
    if (id === undefined) continue;
    yield { setting: `the ID ${+id} in ${place}`, remedy: `use an ID below ${idsPerNamespace}` };
  }
}

function* listIds(container: ContainerSpec): Generator<readonly [place: string, ids: string]> {
  yield ["its user", container.user ?? ""];
  for (const group of container.groups) yield ["its groups", group];
  for (const noun of ["secret", "config"] as const) {
    for (const { name, file } of container[`${noun}s`]) {
      yield [`the owner of ${noun} ${name}`, `${file.uid}:${file.gid}`];
    }
  }
  for (const option of container.mounts.flatMap(({ tmpfsOptions = [] }) => tmpfsOptions)) {
    yield ["the owner of a tmpfs", /^[ug]id=(.*)/.exec(option)?.[1] ?? ""];
  }
}

/** Returns warnings about the settings that a user namespace allows, but restricts. */
export function listRestrictedSettings({ task: { container } }: ServiceSpec): string[] {
  const binds = container.mounts.filter((mount) => !mount.readOnly && getHostPath(mount) !== null);
  const added = container.capabilityAdd.map(normalizeCapability);
  return [
    ...binds.map(
      ({ target }) =>
        `the bind mount at ${quote(target)} is not mapped into the user namespace, so the tasks can write only where every user of the host can; use a volume, mount it read-only, or give the service the label shoal.userns=off`,
    ),
    ...ulimitCapabilities
      .filter(({ name }) => added.includes(name))
      .filter(({ ulimit }) => !container.ulimits.some(({ name }) => name === ulimit))
      .map(
        ({ name, ulimit }) =>
          `in a user namespace, the capability ${name} does not let a process exceed its ulimits; raise the ulimits that the service needs, such as ${ulimit}`,
      ),
  ];
}

/** Returns the source of a bind mount, or of a local volume that binds a path of the host. */
function getHostPath({ kind, source, volume }: Mount): string | null {
  if (kind === "bind") return source;
  const options = volume?.driver?.options ?? {};
  return bindsHostPath(options) ? (options["device"] ?? null) : null;
}

function quote(path: string): string {
  return JSON.stringify(path.slice(0, 200));
}

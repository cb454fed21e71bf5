/** Builds the OCI configuration of a managed plugin's container. */
import { failure } from "../../lib/errors.ts";
import { resolveHiddenPaths } from "../../model/hidden-paths.ts";
import { plainHostConfig } from "../../model/host-config.ts";
import { computeSettings, type Plugin, type PluginMount } from "../../model/plugin.ts";
import type { OciMount, OciSpec } from "../../wire/oci.ts";
import type { HostFacts } from "../containers/records.ts";
import { resolveCapabilities } from "../oci/capabilities.ts";
import { buildContainerDevices } from "../oci/devices.ts";
import { resolveHostDevices } from "../oci/host-resources.ts";
import { mergedEnvironment } from "../oci/process.ts";
import type { PluginPaths } from "./plugin-host.ts";

const restricted = ["nosuid", "noexec", "nodev"];
const systemMounts: readonly OciMount[] = [
  { destination: "/proc", type: "proc", source: "proc", options: restricted },
  { destination: "/dev", type: "tmpfs", source: "tmpfs", options: ["nosuid", "mode=755"] },
  {
    destination: "/dev/pts",
    type: "devpts",
    source: "devpts",
    options: ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
  },
  { destination: "/sys", type: "sysfs", source: "sysfs", options: [...restricted, "ro"] },
  {
    destination: "/sys/fs/cgroup",
    type: "cgroup",
    source: "cgroup",
    options: [...restricted, "ro"],
  },
  { destination: "/dev/mqueue", type: "mqueue", source: "mqueue", options: restricted },
  { destination: "/dev/shm", type: "tmpfs", source: "shm", options: [...restricted, "mode=1777"] },
];

/** Throws "invalid" if a setting is missing or refers to a device that the host does not have. */
export async function buildPluginSpec(
  plugin: Plugin,
  paths: PluginPaths,
  host: HostFacts,
  cgroupParent: string,
): Promise<OciSpec> {
  const { config } = plugin.content;
  const settings = computeSettings(plugin);
  const args = [...(config.Entrypoint ?? []), ...settings.Args];
  if (args.length === 0) throw failure("invalid", "its configuration has no entrypoint");
  const capabilities = resolveCapabilities(config.Linux.Capabilities ?? [], []);
  const hostConfig = {
    ...plainHostConfig,
    devices: settings.Devices.map(({ Name, Path }) => {
      if (!Path) throw failure("invalid", `the path of the device "${Name}" is not set`);
      return { pathOnHost: Path, pathInContainer: Path, permissions: "rwm" };
    }),
    deviceCgroupRules: config.Linux.AllowAllDevices ? ["a *:* rwm"] : [],
  };
  const devices = buildContainerDevices(hostConfig, await resolveHostDevices(hostConfig, [], host));
  const hiddenPaths = resolveHiddenPaths(undefined, await host.thermalThrottlePaths());
  const openFilesMax = await host.openFilesMax();
  const hostname = host.hostname();
  const namespaces = [
    "mount",
    "uts",
    ...(config.Network.Type === "host" ? [] : ["network"]),
    ...(config.PidHost ? [] : ["pid"]),
    ...(config.IpcHost ? [] : ["ipc"]),
  ];
  return {
    ociVersion: "1.2.0",
    process: {
      terminal: false,
      // Docker runs every plugin as root, regardless of the `User` field.
      user: { uid: 0, gid: 0, additionalGids: [] },
      args,
      env: mergedEnvironment([settings.Env], { hostname, home: "/root", terminal: false }),
      cwd: config.WorkDir || "/",
      capabilities: {
        bounding: capabilities,
        effective: capabilities,
        permitted: capabilities,
        inheritable: [],
        ambient: [],
      },
      rlimits: [{ type: "RLIMIT_NOFILE", hard: openFilesMax, soft: openFilesMax }],
      noNewPrivileges: false,
      oomScoreAdj: null,
    },
    root: { path: "rootfs", readonly: false },
    hostname,
    mounts: await buildMounts(plugin, settings.Mounts, paths, host),
    annotations: {},
    linux: {
      namespaces: namespaces.map((type) => ({ type, path: null })),
      resources: { memory: null, cpu: null, pids: null, devices: devices.rules },
      devices: devices.nodes,
      rootfsPropagation: "rshared",
      cgroupsPath: `/${[...cgroupParent.split("/").filter(Boolean), plugin.id].join("/")}`,
      maskedPaths: hiddenPaths.masked,
      readonlyPaths: hiddenPaths.readonly,
      sysctl: {},
    },
  };
}

async function buildMounts(
  { content: { config } }: Plugin,
  requested: readonly PluginMount[],
  paths: PluginPaths,
  host: HostFacts,
): Promise<readonly OciMount[]> {
  const bind = (source: string, destination: string, option: string): OciMount => ({
    destination,
    type: "bind",
    source,
    options: ["rbind", option],
  });
  const mounts: OciMount[] = [];
  if (config.PropagatedMount !== "") {
    mounts.push(bind(paths.propagatedMount, config.PropagatedMount, "rshared"));
  }
  for (const { Name, Source, Destination, Type, Options } of requested) {
    const options = Options ?? [];
    const isBind = Type === "bind" || options.some((option) => /^r?bind$/.test(option));
    if (Source === null) {
      throw failure("invalid", `mount source is not specified for "${Name || Destination}"`);
    }
    // Plugins declare an optional mount with an empty source, which `docker plugin set` fills in.
    if (isBind && Source === "") continue;
    const source = isBind ? await host.bindSource(Source) : Source;
    mounts.push({ destination: Destination, type: isBind ? "bind" : Type, source, options });
  }
  mounts.push(bind(paths.socketDirectory, "/run/docker/plugins", "rprivate"));
  for (const path of config.Network.Type === "" ? [] : ["/etc/hosts", "/etc/resolv.conf"]) {
    if (await host.exists(path)) mounts.push(bind(path, path, "ro"));
  }
  const isReplaced = ({ destination }: OciMount) =>
    mounts.some((mount) => `${destination}/`.startsWith(`${mount.destination}/`));
  return [...systemMounts.filter((mount) => !isReplaced(mount)), ...mounts];
}

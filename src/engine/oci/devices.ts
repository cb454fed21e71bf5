/** Devices of a container: which nodes it has beside the usual ones, and what it may do with them (moby daemon/oci_linux.go WithDevices). */
import { failure } from "../../lib/errors.ts";
import type { DeviceMapping, HostConfig } from "../../model/host-config.ts";
import type { OciDevice, OciDeviceRule } from "../../wire/oci.ts";
import type { HostDevice } from "../containers/records.ts";
import { deviceDirectory, type HostParts } from "./host-resources.ts";

export interface ContainerDevices {
  readonly nodes: readonly OciDevice[];
  readonly rules: readonly OciDeviceRule[];
}

const everyRight = "rwm";
const everything: OciDeviceRule = {
  allow: true,
  type: "a",
  major: -1,
  minor: -1,
  access: everyRight,
};

/** Throws invalid in docker's words for a rule that is none. */
export function devicesOf(host: HostConfig, { devices, requested }: HostParts): ContainerDevices {
  const described = (requested?.nodes ?? []).map(({ path, hostPath, permissions }) => ({
    pathOnHost: hostPath || path,
    pathInContainer: path,
    permissions,
  }));
  const mappings = [...host.devices, ...described];
  const mapped = (mapping: DeviceMapping) =>
    (devices.get(mapping.pathOnHost) ?? []).map((device) => ({
      device,
      node: nodeOf(device, mapping.pathInContainer + device.path.slice(mapping.pathOnHost.length)),
      access: mapping.permissions || everyRight,
    }));
  if (host.privileged) {
    const own = mappings.filter((one) => one.pathOnHost !== one.pathInContainer);
    const all = devices.get(deviceDirectory) ?? [];
    return {
      nodes: [
        ...all.map((device) => nodeOf(device, device.path)),
        ...own.flatMap(mapped).map(({ node }) => node),
      ],
      rules: [everything],
    };
  }
  const given = mappings.flatMap(mapped);
  return {
    nodes: given.map(({ node }) => node),
    rules: [
      ...given.map(({ device: { kind, major, minor }, access }) => ({
        allow: true,
        type: kind,
        major,
        minor,
        access,
      })),
      ...host.deviceCgroupRules.map(ruleOf),
    ],
  };
}

function nodeOf(device: HostDevice, path: string): OciDevice {
  const { kind, major, minor, mode, uid, gid } = device;
  return { path, type: kind, major, minor, fileMode: mode, uid, gid };
}

/** Reads `c 42:* rmw`. */
function ruleOf(text: string): OciDeviceRule {
  const [, type, major, minor, access] =
    /^([acb]) ([0-9]+|\*):([0-9]+|\*) ([rwm]{1,3})$/.exec(text) ?? [];
  if (type === undefined || access === undefined) {
    throw failure("invalid", `invalid device cgroup rule format: '${text}'`);
  }
  const number = (part: string | undefined) => (part === "*" ? -1 : Number(part));
  return {
    allow: true,
    type: type as OciDeviceRule["type"],
    major: number(major),
    minor: number(minor),
    access,
  };
}

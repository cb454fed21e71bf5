/**
 * Computes a container's additional device nodes and its device cgroup rules (moby
 * daemon/oci_linux.go WithDevices).
 */
import { failure } from "../../lib/errors.ts";
import type { DeviceMapping, HostConfig } from "../../model/host-config.ts";
import type { OciDevice, OciDeviceRule } from "../../wire/oci.ts";
import type { HostDevice } from "../containers/records.ts";
import { deviceDirectory, type ResolvedDevices } from "./host-resources.ts";

export interface ContainerDevices {
  readonly nodes: readonly OciDevice[];
  readonly rules: readonly OciDeviceRule[];
}

const fullAccess = "rwm";
const allowAllRule: OciDeviceRule = {
  allow: true,
  type: "a",
  major: -1,
  minor: -1,
  access: fullAccess,
};

/**
 * Returns the device nodes and rules. Throws "invalid" with Docker's wording for a malformed rule.
 */
export function buildContainerDevices(
  hostConfig: HostConfig,
  { devices, cdiEdits }: ResolvedDevices,
): ContainerDevices {
  const cdiMappings = (cdiEdits?.nodes ?? []).map(({ path, hostPath, permissions }) => ({
    pathOnHost: hostPath || path,
    pathInContainer: path,
    permissions,
  }));
  const mappings = [...hostConfig.devices, ...cdiMappings];
  const expandMapping = (mapping: DeviceMapping) =>
    (devices.get(mapping.pathOnHost) ?? []).map((device) => ({
      device,
      node: toOciDevice(
        device,
        mapping.pathInContainer + device.path.slice(mapping.pathOnHost.length),
      ),
      access: mapping.permissions || fullAccess,
    }));
  if (hostConfig.privileged) {
    const remapped = mappings.filter((mapping) => mapping.pathOnHost !== mapping.pathInContainer);
    const allHostDevices = devices.get(deviceDirectory) ?? [];
    return {
      nodes: [
        ...allHostDevices.map((device) => toOciDevice(device, device.path)),
        ...remapped.flatMap(expandMapping).map(({ node }) => node),
      ],
      rules: [allowAllRule],
    };
  }
  const granted = mappings.flatMap(expandMapping);
  return {
    nodes: granted.map(({ node }) => node),
    rules: [
      ...granted.map(({ device: { kind, major, minor }, access }) => ({
        allow: true,
        type: kind,
        major,
        minor,
        access,
      })),
      ...hostConfig.deviceCgroupRules.map(parseDeviceRule),
    ],
  };
}

function toOciDevice(device: HostDevice, path: string): OciDevice {
  const { kind, major, minor, mode, uid, gid } = device;
  return { path, type: kind, major, minor, fileMode: mode, uid, gid };
}

/** Parses a device cgroup rule such as `c 42:* rmw`. */
function parseDeviceRule(text: string): OciDeviceRule {
  const [, type, major, minor, access] =
    /^([acb]) ([0-9]+|\*):([0-9]+|\*) ([rwm]{1,3})$/.exec(text) ?? [];
  if (type === undefined || access === undefined) {
    throw failure("invalid", `invalid device cgroup rule format: '${text}'`);
  }
  const parseNumber = (part: string | undefined) => (part === "*" ? -1 : Number(part));
  return {
    allow: true,
    type: type as OciDeviceRule["type"],
    major: parseNumber(major),
    minor: parseNumber(minor),
    access,
  };
}

/**
 * Keeps the spelling of the HostConfig fields that Shoal normalizes or has no use for. Declarative
 * clients such as Ansible compare `docker inspect` with their request, and replace a container
 * that differs.
 */
import type { PublishedPort } from "../../model/port.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty } from "./omit-empty.ts";
import { portRange, writePortBindings } from "./port-bindings.ts";

/** Returns the fields as `docker inspect` shows them. `ports` are the bindings that take effect. */
export function readRequestedFields(
  host: GoJsonReader,
  ports: readonly PublishedPort[],
): Readonly<Record<string, unknown>> {
  const bindings = readBindings(host);
  const isNormal = JSON.stringify(bindings) === JSON.stringify(writePortBindings(ports));
  return omitEmpty({
    PortBindings: isNormal ? null : bindings,
    ExtraHosts: host.strings("ExtraHosts"),
    Devices: host.objects("Devices").map((device) => ({
      PathOnHost: device.text("PathOnHost"),
      PathInContainer: device.text("PathInContainer"),
      CgroupPermissions: device.text("CgroupPermissions"),
    })),
    ContainerIDFile: host.text("ContainerIDFile"),
    Cgroup: host.text("Cgroup"),
    CpuCount: host.number("CpuCount"),
    CpuPercent: host.number("CpuPercent"),
  });
}

/** As in Docker 29, a port is written with its protocol, and has at least one binding. */
function readBindings(host: GoJsonReader): Record<string, object[]> {
  const map: Record<string, object[]> = {};
  for (const { key, entry } of host.entries("PortBindings")) {
    const { first, protocol } = portRange(key);
    const bindings = entry
      .objects(key)
      .map((binding) => ({ HostIp: binding.text("HostIp"), HostPort: binding.text("HostPort") }));
    const port = `${first}/${protocol}`;
    map[port] = (map[port] ?? []).concat(
      bindings.length > 0 ? bindings : [{ HostIp: "", HostPort: "" }],
    );
  }
  return map;
}

/** Parses and formats the exposed and published ports of a container. See moby's nat package. */

import { isIPv4 } from "node:net";
import { failure } from "../../lib/errors.ts";
import { formatIpv6, parseIpv6 } from "../../lib/ipv6.ts";
import type { PublishedPort } from "../../model/port.ts";
import { requireAtMost } from "../../model/spec-limits.ts";
import { containerPortsMax, listObjectsMax } from "../limits.ts";
import { GoJsonReader } from "./go-json-reader.ts";

interface PortRange {
  readonly first: number;
  readonly last: number;
  readonly protocol: PublishedPort["protocol"];
}

/** Reads `ExposedPorts` and expands ranges to single ports such as `80/tcp`. */
export function readExposedPorts(config: GoJsonReader): readonly string[] {
  const ranges = config.keys("ExposedPorts").map((key) => portRange(key));
  const count = ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);
  requireAtMost(containerPortsMax, "exposed ports", count);
  const ports: string[] = [];
  for (const { first, last, protocol } of ranges) {
    for (let port = first; port <= last; port++) ports.push(`${port}/${protocol}`);
  }
  return ports;
}

/** Reads `PortBindings`. A binding without a host port is assigned a free one later. */
export function readPortBindings(host: GoJsonReader): readonly PublishedPort[] {
  requireAtMost(listObjectsMax, "entries in PortBindings", host.keys("PortBindings").length);
  return host.entries("PortBindings").flatMap(({ key, entry }): readonly PublishedPort[] => {
    const { first: target, last, protocol } = portRange(key);
    if (last !== target) throw invalidPortError(key);
    const bindings = entry.objects(key, (binding): PublishedPort => {
      const address = binding.text("HostIp");
      const hostPorts = binding.text("HostPort");
      binding.rejectUnknownFields();
      const host = hostPorts === "" ? { first: 0, last: 0 } : portRange(hostPorts, 0);
      return {
        name: "",
        protocol,
        target,
        published: host.first,
        ...(host.last !== host.first && { publishedMax: host.last }),
        mode: "host",
        ...readHostAddress(address, protocol, binding),
      };
    });
    // A port without bindings is published on a free host port.
    if (bindings.length === 0) return [{ name: "", protocol, target, published: 0, mode: "host" }];
    return bindings;
  });
}

/**
 * Returns the API 1.52 warning for ports in a create request that have an empty list of bindings.
 */
export function emptyBindingWarnings(body: unknown): readonly string[] {
  const host = GoJsonReader.root(body, "container create", "ContainerConfigWrapper").object(
    "HostConfig",
  );
  const empty = (host?.entries("PortBindings") ?? []).filter(
    ({ key, entry }) => entry.objects(key, () => null).length === 0,
  );
  if (empty.length === 0) return [];
  const ports = empty.map(({ key }) => key).join(", ");
  return [
    `Following container port(s) have an empty list of port-bindings: ${ports}. They are published on free host ports.`,
  ];
}

/** Converts the requested port bindings to Docker's JSON. */
export function writePortBindings(ports: readonly PublishedPort[]): Record<string, object[]> {
  const map: Record<string, object[]> = {};
  for (const { protocol, target, published, publishedMax, hostAddress } of ports) {
    const key = `${target}/${protocol}`;
    const number = published === 0 ? "" : String(published);
    const HostPort = publishedMax === undefined ? number : `${number}-${publishedMax}`;
    map[key] ??= [];
    map[key].push({ HostIp: hostAddress ?? "", HostPort });
  }
  return map;
}

function readHostAddress(
  address: string,
  protocol: PortRange["protocol"],
  binding: GoJsonReader,
): Pick<PublishedPort, "hostAddress" | "ipv4Only"> {
  if (address === "") return {};
  if (address === "0.0.0.0") return { ipv4Only: true };
  if (isIPv4(address)) return { hostAddress: address };
  const ipv6 = parseIpv6(address);
  // The kernel cannot forward ::1, and the core's proxy for it handles only TCP.
  if (ipv6 === 1n && protocol !== "tcp") {
    throw binding.unsupported(
      `${protocol} ports on the address ::1 are not supported; use 127.0.0.1`,
    );
  }
  if (ipv6 !== null) return { hostAddress: formatIpv6(ipv6) };
  throw failure("invalid", `invalid IP address: ${address}`);
}

/** Parses `80`, `80/udp` or `80-82/tcp`. Throws ShoalError("invalid") with Docker's message. */
export function portRange(text: string, minPort = 1): PortRange {
  const [, from = "", to = from, name = "tcp"] =
    /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(\w+))?$/.exec(text) ?? [];
  const first = Number(from);
  const last = Number(to);
  const protocol = (["tcp", "udp", "sctp"] as const).find(
    (candidate) => candidate === name.toLowerCase(),
  );
  if (from === "" || protocol === undefined || first < minPort || last < first || last > 65_535) {
    throw invalidPortError(text);
  }
  return { first, last, protocol };
}

function invalidPortError(text: string): Error {
  return failure("invalid", `invalid port specification: ${JSON.stringify(text)}`);
}

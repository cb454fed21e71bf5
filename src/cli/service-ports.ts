/** Parses the value of `--publish`, and applies `--publish-add` and `--publish-rm`. */
import { failure } from "../lib/errors.ts";
import type { PortConfig } from "../specs/engine-types.ts";
import { omitEmpty } from "../specs/service-values.ts";
import { cut, splitCsv } from "./go-values.ts";
import { canonicalAddress, isLongSyntax, sortedBy } from "./service-values.ts";

const protocols = ["tcp", "udp", "sctp"];
const portMax = 65_535;

/**
 * Parses `8080:80/tcp`, `8080-8081:80-81`, `8080-8081:80` or
 * `published=8080,target=80,protocol=tcp,mode=host`. Throws `invalid` with Docker's messages.
 */
export function parsePorts(text: string): PortConfig[] {
  return (isLongSyntax(text) ? [parseLongSyntax(text)] : parseShortSyntax(text)).map(omitEmpty);
}

/**
 * Returns the ports after an update. A removal applies to every port with the same target port,
 * protocol and mode. An addition never replaces a port.
 */
export function updatePorts(
  current: readonly PortConfig[],
  removed: readonly PortConfig[],
  added: readonly PortConfig[],
): PortConfig[] {
  const removedTargets = new Set(removed.map(targetKey));
  const kept = current.filter((port) => !removedTargets.has(targetKey(port)));
  const ports = new Map([...added, ...kept].map((port) => [portKey(port), port]));
  return sortedBy([...ports.values()], portKey);
}

function targetKey(port: PortConfig): string {
  return `${port.TargetPort ?? 0}/${port.Protocol || "tcp"}/${port.PublishMode || "ingress"}`;
}

function portKey(port: PortConfig): string {
  return `${port.PublishedPort ?? 0}:${targetKey(port)}`;
}

function parseLongSyntax(text: string): PortConfig {
  const port = { Protocol: "tcp", TargetPort: 0, PublishedPort: 0, PublishMode: "ingress" };
  for (const field of splitCsv(text)) {
    const [key, value] = cut(field.toLowerCase(), "=");
    if (value === null || key === "") throw invalid(`invalid field: ${field}`);
    if (key === "protocol") {
      if (!protocols.includes(value)) throw invalid(`invalid protocol value '${value}'`);
      port.Protocol = value;
    } else if (key === "mode") {
      if (value !== "ingress" && value !== "host") {
        throw invalid(`invalid publish mode value (${value}): must be either 'ingress' or 'host'`);
      }
      port.PublishMode = value;
    } else if (key === "target" || key === "published") {
      if (!/^\d+$/.test(value) || Number(value) > portMax) {
        const problem = /^\d+$/.test(value) ? "value out of range" : "invalid syntax";
        throw invalid(`invalid ${key} port (${value}): value must be an integer: ${problem}`);
      }
      port[key === "target" ? "TargetPort" : "PublishedPort"] = Number(value);
    } else throw invalid(`invalid field key: ${key}`);
  }
  if (port.TargetPort === 0) throw invalid("missing mandatory field 'target'");
  return port;
}

function parseShortSyntax(text: string): PortConfig[] {
  const parts = text.split(":");
  const [targetText = "", protocolText] = (parts.pop() ?? "").split("/");
  const publishedText = parts.pop() ?? "";
  const address = parts.join(":").replace(/^\[(.*)\]$/, "$1");
  if (address !== "" && canonicalAddress(address) === null) {
    throw invalid(`invalid IP address: ${address}`);
  }
  if (targetText === "") throw invalid(`no port specified: ${text}<empty>`);
  const targets = parseRange(targetText);
  if (targets === null) throw invalid(`invalid containerPort: ${targetText}`);
  const published = publishedText === "" ? targets.map(() => 0) : parseRange(publishedText);
  if (published === null) throw invalid(`invalid hostPort: ${publishedText}`);
  if (targets.length > 1 && targets.length !== published.length) {
    throw invalid(
      `invalid ranges specified for container and host Ports: ${targetText} and ${publishedText}`,
    );
  }
  const protocol = (protocolText || "tcp").toLowerCase();
  if (!protocols.includes(protocol)) throw invalid(`invalid proto: ${protocolText}`);
  if (address !== "") throw invalid("hostip is not supported");
  return published.map((port, index) => ({
    Protocol: protocol,
    TargetPort: targets[index] ?? targets[0] ?? 0,
    PublishedPort: port,
    PublishMode: "ingress",
  }));
}

function parseRange(text: string): number[] | null {
  const match = /^(\d+)(?:-(\d+))?$/.exec(text);
  if (match === null) return null;
  const [first, last] = [Number(match[1]), Number(match[2] ?? match[1])];
  if (first > last || last > portMax) return null;
  return Array.from({ length: last - first + 1 }, (_, index) => first + index);
}

function invalid(reason: string): Error {
  return failure("invalid", reason);
}

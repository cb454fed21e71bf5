/** Writes a container's /etc/hosts, /etc/hostname and /etc/resolv.conf, and updates them while it runs. */

import type { Container } from "../../model/container.ts";
import { uplinkHostAddress } from "../../model/defaults.ts";
import { disablesIpv6 } from "../../model/endpoint-options.ts";
import { legacyLinks } from "../../model/links.ts";
import { getHostConfig } from "../../model/task-options.ts";
import type { OciInput } from "../oci/input.ts";
import type { ContainerDefaults } from "./defaults.ts";
import {
  canQueryDirectly,
  hostNames,
  hostnameFile,
  hostsFile,
  mergeLines,
  mergeResolvConf,
  resolvConfFile,
} from "./etc-files.ts";
import type { ContainerRecords, HostFacts } from "./records.ts";
import { joinedContainerId } from "./shared-namespaces.ts";

interface EtcContext {
  readonly host: HostFacts;
  readonly records: ContainerRecords;
  readonly defaults?: ContainerDefaults;
}

/**
 * Writes the container's hosts, hostname and resolv.conf, and returns their paths. A container that
 * shares another container's network uses that container's files.
 */
export async function writeEtcFiles(
  context: EtcContext,
  container: Container,
): Promise<OciInput["etc"]> {
  const { records } = context;
  const networkOwnerId = joinedContainerId(container.host?.networkMode ?? "");
  if (networkOwnerId !== null) {
    const ownerFilePath = (name: string) => `${records.containerDirectory(networkOwnerId)}/${name}`;
    return {
      hosts: ownerFilePath("hosts"),
      hostname: ownerFilePath("hostname"),
      resolvConf: ownerFilePath("resolv.conf"),
    };
  }
  const paths = await records.writeFiles(container.id, await renderEtcFiles(context, container));
  return { hosts: paths.hosts, hostname: paths.hostname, resolvConf: paths["resolv.conf"] };
}

/**
 * Updates a running container's files after its networks change. Lines that the container wrote
 * itself are kept.
 */
export async function updateEtcFiles(
  context: EtcContext,
  before: Container,
  after: Container,
): Promise<void> {
  const { records } = context;
  const [oldFiles, newFiles] = await Promise.all([
    renderEtcFiles(context, before),
    renderEtcFiles(context, after),
  ]);
  const aliases = (container: Container) => legacyLinks(container).map(({ alias }) => alias);
  const unlinked = aliases(before).filter((alias) => !aliases(after).includes(alias));
  // A link's line is identified by its alias, because the address of the linked container may have
  // changed.
  const isUnlinked = (line: string) => unlinked.includes(line.split(/\s+/)[1] ?? "");
  if (oldFiles.hosts !== newFiles.hosts || unlinked.length > 0) {
    await records.editFile(after.id, "hosts", (text) => {
      const remainingText = text
        .split("\n")
        .filter((line) => !isUnlinked(line))
        .join("\n");
      return mergeLines(remainingText, oldFiles.hosts, newFiles.hosts, "append");
    });
  }
  if (oldFiles["resolv.conf"] !== newFiles["resolv.conf"]) {
    await records.editFile(after.id, "resolv.conf", (text) =>
      mergeLines(text, oldFiles["resolv.conf"], newFiles["resolv.conf"], "prepend"),
    );
  }
}

async function renderEtcFiles(
  { defaults, host }: EtcContext,
  container: Container,
): Promise<Record<"hosts" | "hostname" | "resolv.conf", string>> {
  const { hostname, networks, spec, hostNetwork = false } = container;
  const dns = mergeResolvConf(spec.dns, await host.resolvConf());
  // As in Docker, a container on the host network gets the node's /etc/hosts unless it has extra
  // hosts.
  const usesNodeHostsFile = hostNetwork && spec.hosts.length === 0;
  const attachedNetworks = networks.filter(({ ingress, isGateway }) => !ingress && !isGateway);
  const listedNetworks =
    attachedNetworks.length > 0 ? attachedNetworks : networks.filter(({ isGateway }) => isGateway);
  const addresses = listedNetworks.flatMap(({ address, ipv6 }) => [
    address,
    ...(ipv6 ? [ipv6.address] : []),
  ]);
  const gateways = defaults?.hostGatewayIps?.length
    ? defaults.hostGatewayIps
    : (host.gateways?.() ?? [uplinkHostAddress]).map((address) =>
        hostNetwork && address === uplinkHostAddress ? "127.0.0.1" : address,
      );
  const hasIpv6 = !disablesIpv6(spec.sysctls);
  const isOnlyOnDefaultBridge = networks.every(({ networkName }) => networkName === "bridge");
  const hasOwnServers = (spec.dns?.nameservers.length ?? 0) > 0;
  const names = hostNames(hostname, getHostConfig(container)?.domainname ?? "");
  return {
    hosts: usesNodeHostsFile
      ? await host.hostsFile()
      : hostsFile(names, addresses, spec.hosts, gateways, hasIpv6),
    hostname: hostnameFile(hostname),
    "resolv.conf": resolvConfFile(
      networks.length > 0 &&
        !(isOnlyOnDefaultBridge && canQueryDirectly(dns.nameservers, hasOwnServers)),
      dns,
    ),
  };
}

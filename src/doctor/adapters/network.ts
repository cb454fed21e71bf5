/** Reads the routes, interfaces and name servers of this network namespace. */

import { parseResolvConf } from "../../engine/containers/etc-files.ts";
import { meshDevicePrefix } from "../../features/mesh/model/addresses.ts";
import { forwardsIpv4, littleEndianAddress } from "../../io/host/info.ts";
import { readTable, readText, toolOutput } from "../../io/host/read.ts";
import { deviceGroup } from "../../overlay-net/firewall/forwarding-rules.ts";
import { uplinkPrefix } from "../../overlay-net/plan/plan.ts";
import type { NetworkFacts } from "../types.ts";

/** The second file lists the upstream servers of systemd-resolved's stub resolver. */
const resolverFiles = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];

interface Link {
  readonly ifname: string;
  readonly mtu: number;
  readonly group?: string;
  readonly master?: string;
}

/** Returns the host's name servers together with those in `configured`. */
export function readNameServers(configured: readonly string[]): readonly string[] {
  const servers = resolverFiles.flatMap(
    (path) => parseResolvConf(readText(path) ?? "").nameservers,
  );
  return [...new Set([...servers, ...configured])];
}

export async function readNetwork(configuredServers: readonly string[]): Promise<NetworkFacts> {
  const links = JSON.parse((await toolOutput("ip", "-j", "link", "show")) || "[]") as Link[];
  const routes = readTable("/proc/net/route").map(
    ([device = "", base = "", , , , , , mask = ""]) => {
      const prefixLength = Number.parseInt(mask, 16).toString(2).replaceAll("0", "").length;
      return { device, destination: `${littleEndianAddress(base)}/${prefixLength}` };
    },
  );
  const namedDevices = links
    .filter(
      ({ group, ifname }) => group === String(deviceGroup) && !ifname.startsWith(uplinkPrefix),
    )
    .map(({ ifname }) => ifname);
  const hostRoutes = routes.filter(
    ({ device }) =>
      device !== "*" &&
      !device.startsWith(meshDevicePrefix) &&
      !device.startsWith(uplinkPrefix) &&
      !namedDevices.includes(device),
  );
  const mainRoute =
    hostRoutes.find(({ destination }) => destination === "0.0.0.0/0") ?? hostRoutes[0];
  return {
    routes,
    nameServers: readNameServers(configuredServers),
    uplink: mainRoute?.device ?? null,
    uplinkMtu: links.find(({ ifname }) => ifname === mainRoute?.device)?.mtu ?? null,
    namedDevices,
    ownDevices: links
      .filter(({ group, master }) => group === String(deviceGroup) && master === undefined)
      .map(({ ifname }) => ifname),
    forwardsIpv4: forwardsIpv4(),
    hasIptables: (await toolOutput("iptables", "--version")) !== null,
  };
}

/** Checks whether the host could use the mesh, and whether it exposes VXLAN without it. */
import { contains, parseCidr, parseIpv4 } from "../lib/ipv4.ts";
import { findFilters } from "../overlay-net/firewall/forwarding-rules.ts";
import { computeVerdict } from "../overlay-net/firewall/ruleset.ts";
import { moduleState } from "./kernel.ts";
import { type Finding, type HostAddress, type HostFacts, skipped } from "./types.ts";

type Facts = Pick<HostFacts, "firewall" | "inSwarm" | "kernel" | "mesh" | "network" | "settings">;

/** The ranges that the internet does not route. */
const privateBlocks = [
  ...["0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16"],
  ...["172.16.0.0/12", "192.0.0.0/24", "192.168.0.0/16", "198.18.0.0/15", "224.0.0.0/3"],
].flatMap((text) => parseCidr(text)?.block ?? []);

export function meshFindings(facts: Facts): readonly Finding[] {
  return [wireGuardFinding(facts), ...(facts.inSwarm === true ? [exposureFinding(facts)] : [])];
}

function wireGuardFinding({ kernel, mesh }: Facts): Finding {
  const check = "WireGuard";
  const state = moduleState(kernel, "wireguard", "WIREGUARD");
  if (state === "present" || state === "loadable") {
    return { check, status: "ok", message: "The kernel has WireGuard." };
  }
  if (mesh.hasWireGuardGo && mesh.hasTunDevice) {
    return { check, status: "ok", message: "wireguard-go and /dev/net/tun are available." };
  }
  const problem = mesh.hasWireGuardGo ? "/dev/net/tun is missing" : "wireguard-go is not installed";
  if (state === "unknown") {
    const unavailable = `The kernel's module lists are not readable, and ${problem}.`;
    return skipped(check, { unavailable });
  }
  const needs = [!mesh.hasWireGuardGo && "wireguard-go", !mesh.hasTunDevice && "/dev/net/tun"];
  return {
    check,
    status: mesh.isOn ? "failed" : "note",
    message: `The kernel lacks WireGuard, and ${problem}. ${mesh.isOn ? "This swarm's mesh needs it." : "Only the mesh needs it."}`,
    advice: `To use the mesh, boot a kernel with CONFIG_WIREGUARD, or provide ${needs.filter(Boolean).join(" and ")}.`,
  };
}

function exposureFinding(facts: Facts): Finding {
  const check = "VXLAN exposure";
  const ok = (message: string): Finding => ({ check, status: "ok", message });
  if (facts.mesh.isOn) {
    if (facts.mesh.hasInterface) return ok("The mesh carries the overlay networks.");
    const message = "The swarm has the mesh, but this node has no interface for it.";
    const advice = "The daemon must be running, and it reports the cause as the condition mesh.";
    return { check: "mesh", status: "failed", message, advice, commands: ["shoal info"] };
  }
  const port = `UDP ${facts.settings.dataPathPort}`;
  const addresses = listPublicAddresses(facts);
  if (addresses.length === 0) return ok("The node has no known public IPv4 address.");
  const open = addresses.filter(({ device }) => !blocksUnknownSources(facts, device));
  if (open.length === 0) return ok(`The firewall blocks ${port} for unknown sources.`);
  const names = open.map(({ address }) => address).join(", ");
  return {
    check,
    status: "warning",
    message: `${port} is open on the public ${open.length === 1 ? "address" : "addresses"} ${names}, and the mesh is off.`,
    advice:
      "VXLAN has no authentication, so any host that reaches this port can send packets into your overlay networks. Unless your provider's firewall blocks it, allow only the other nodes in the host's firewall, or turn on the mesh on a manager:",
    commands: ["shoal swarm update --mesh on"],
  };
}

/** VXLAN listens on all addresses. An advertised address that the host lacks arrives through NAT. */
function listPublicAddresses({ mesh, network }: Facts): readonly HostAddress[] {
  const local = new Set(mesh.addresses.map(({ address }) => address));
  const translated = [...new Set(mesh.advertised)]
    .filter((address) => !local.has(address))
    .map((address) => ({ address, device: "lo" }));
  return [...mesh.addresses, ...translated]
    .filter(({ address, device }) => isPublic(address) && !network.ownDevices.includes(device))
    .map((item) => (item.device === "lo" ? { ...item, device: network.uplink ?? "" } : item));
}

function isPublic(text: string): boolean {
  const address = parseIpv4(text);
  return address !== null && !privateBlocks.some((block) => contains(block, address));
}

function blocksUnknownSources({ firewall, settings }: Facts, device: string): boolean {
  const packet = {
    in: device,
    out: "",
    toHost: true,
    protocol: "udp",
    port: settings.dataPathPort,
    states: ["new"],
    failsUnknownMatches: true,
  } as const;
  const rulesets = firewall.filter((ruleset) => "chains" in ruleset);
  return findFilters(rulesets, "input").some(
    ({ chain, ruleset }) => computeVerdict(ruleset, chain, packet) === "dropped",
  );
}

/** Where others reach this node, worked out anew for each session: machines get other addresses while they are in a swarm. */
import { isIPv4 } from "node:net";
import type { AdvertisedAddresses } from "../backend/swarm.ts";
import { findSourceAddress, type HostInterface, ipv4Interfaces } from "../io/host/info.ts";
import { onlyAddress } from "./addresses.ts";
import type { AskedAddresses, SwarmState } from "./swarm-state.ts";

export interface OwnAddresses {
  /** `host:port` for managers. */
  readonly clusterAddress: string;
  /** IPv4 for VXLAN frames. */
  readonly dataPathAddress: string;
  /** Why others cannot reach this node; null when they can as far as can be known here. */
  readonly problem: string | null;
}
/** A node's position in the swarm, which its description depends on. */
export interface NodePlace {
  readonly dataPathAddress: string;
  /** The data path addresses of the other nodes that share a network with it. */
  readonly peers: readonly string[];
  /** The swarm has no other node. */
  readonly isAlone: boolean;
}
export interface HostAddresses {
  interfaces(): Promise<readonly HostInterface[]>;
  /** The own address from which another host is reached; null when there is no way to it. */
  towards(host: string): Promise<string | null>;
}

export const thisHost: HostAddresses = { interfaces: ipv4Interfaces, towards: findSourceAddress };

/** The addresses that `docker swarm init` or `join` named; `here`: the advertised one is one of this machine. */
export function askedOf(
  {
    advertiseAddress,
    dataPathAddress,
  }: Pick<AdvertisedAddresses, "advertiseAddress" | "dataPathAddress">,
  here: boolean,
): AskedAddresses {
  return { advertise: advertiseAddress, dataPath: dataPathAddress, here };
}

/** True for an address of this machine. */
export function isHere(address: string, interfaces: readonly HostInterface[]): boolean {
  return address.startsWith("127.") || interfaces.some((one) => one.addresses.includes(address));
}

/** Returns the `host:port` to connect to. A node reaches itself on its listener, because its advertised address may work only from outside. */
export function dialAddress(state: SwarmState | null, address: string): string {
  if (address !== state?.clusterAddress) return address;
  const host = state.listenHost === "0.0.0.0" ? "127.0.0.1" : state.listenHost;
  return `${host}:${state.listenPort}`;
}

/** The addresses as they are now. An address that is still here stays, so that a node with several does not change about. */
export async function ownAddresses(
  state: SwarmState,
  host: HostAddresses = thisHost,
): Promise<OwnAddresses> {
  const { asked, clusterAddress, dataPathAddress } = state;
  if (asked === undefined || !asked.here) return { clusterAddress, dataPathAddress, problem: null };
  const interfaces = await host.interfaces();
  const { address, port } = split(clusterAddress);
  const advertised = await currentAddress(address, nameOf(asked.advertise), interfaces, () =>
    lookForAddress(state, interfaces, host),
  );
  const found = advertised.address;
  const dataPath =
    asked.dataPath === ""
      ? { address: dataPathAddress === address ? found : dataPathAddress, problem: null }
      : await currentAddress(dataPathAddress, asked.dataPath, interfaces, async () => null);
  return {
    clusterAddress: `${found}:${port}`,
    dataPathAddress: dataPath.address,
    problem: advertised.problem ?? dataPath.problem,
  };
}

async function currentAddress(
  before: string,
  asked: string,
  interfaces: readonly HostInterface[],
  look: () => Promise<string | null>,
): Promise<{ readonly address: string; readonly problem: string | null }> {
  if (isHere(before, interfaces)) return { address: before, problem: null };
  const found =
    asked === ""
      ? await look()
      : isIPv4(asked)
        ? null
        : (interfaces.find(({ name }) => name === asked)?.addresses[0] ?? null);
  if (found !== null) return { address: found, problem: null };
  return {
    address: before,
    problem: `the address ${before} is no longer on this machine, so other nodes cannot reach it: bring it back, or leave the swarm and join again with another --advertise-addr`,
  };
}

/** As a manager would see it; where there is no other manager, the one address that the machine has. */
async function lookForAddress(
  { managers, clusterAddress, listenHost }: SwarmState,
  interfaces: readonly HostInterface[],
  host: HostAddresses,
): Promise<string | null> {
  if (listenHost !== "0.0.0.0") return null;
  for (const manager of managers) {
    if (manager === clusterAddress) continue;
    const found = await host.towards(split(manager).address);
    if (found !== null && !found.startsWith("127.")) return found;
  }
  return onlyAddress(interfaces);
}

function split(address: string): { readonly address: string; readonly port: string } {
  const colon = address.lastIndexOf(":");
  return { address: address.slice(0, colon), port: address.slice(colon + 1) };
}

/** An interface's name or an address without the port behind it. */
function nameOf(text: string): string {
  return text.replace(/:\d+$/, "");
}

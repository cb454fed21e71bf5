/** Addresses and ports that a node gives by itself. */
import { assert } from "../../lib/assert.ts";
import { failure } from "../../lib/errors.ts";
import { contains, formatIpv4, type Ipv4, parseIpv4 } from "../../lib/ipv4.ts";
import type { PublishedPort } from "../../model/port.ts";
import { AddressPool } from "../plan/addresses.ts";
import { blockOf, counterpart, counterpartOf } from "../plan/ipv6.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import type { OpenPorts } from "../plan/published-ports.ts";

/** Ports that are chosen for those who ask for none in particular: the kernel's own range for such ports. */
const firstChosenPort = 32_768;
const lastChosenPort = 60_999;
/** How many released addresses a network remembers for their previous users. */
const releasedMax = 4_096;

/** Addresses of one network of the node alone, each with one user from before its container is made until it is over. */
export class LocalAddresses {
  readonly #local: LocalNetwork;
  readonly #held = new Map<string, Ipv4>();
  /** IPv6 addresses that users asked for; those of others go with their IPv4 addresses. */
  readonly #chosen = new Map<string, string>();
  /** The last address of each user that released one, oldest first. Clients often cache the address of a container that restarts. */
  readonly #released = new Map<string, Ipv4>();
  #cursor: Ipv4;

  constructor(local: LocalNetwork) {
    this.#local = local;
    this.#cursor = addressOf(local.gateway);
  }

  /** The user has these addresses from an earlier life of the process. */
  hold(userId: string, address: string, ipv6?: string): void {
    const value = addressOf(address);
    const { ipv6: own, subnet } = this.#local;
    if (own !== undefined && ipv6 !== undefined) {
      const isChosen = ipv6 !== counterpart(own, blockOf(subnet), address);
      if (isChosen) this.#chosen.set(userId, ipv6);
    }
    this.#held.set(userId, value);
    // The search goes on behind what was given out, so that a freed address rests.
    this.#cursor = Math.max(this.#cursor, value);
  }

  /** The address that the user asks for; null: a free one. The same each time, until it is released. `ipv6`: the one that it asks for beside it. */
  take(userId: string, wanted: string | null = null, ipv6?: string): string {
    const known = this.#held.get(userId);
    if (known !== undefined) return formatIpv4(known);
    const gateway = addressOf(this.#local.gateway);
    // An IPv6 address that a user chose keeps others from the IPv4 address that it goes with.
    const used = [...this.#held.values(), ...this.#counterparts([...this.#chosen.values()])];
    const isTaken = (address: Ipv4): boolean => address === gateway || used.includes(address);
    if (ipv6 !== undefined) {
      const isChosen = [this.#local.ipv6?.gateway, ...this.#chosen.values()].includes(ipv6);
      if (isChosen || this.#counterparts([ipv6]).some((address) => used.includes(address))) {
        throw failure("forbidden", "Address already in use");
      }
      this.#chosen.set(userId, ipv6);
    }
    if (wanted !== null) {
      const address = addressOf(wanted);
      if (isTaken(address)) {
        this.#chosen.delete(userId);
        throw failure("forbidden", "Address already in use");
      }
      this.#held.set(userId, address);
      return wanted;
    }
    const previous = this.#released.get(userId);
    if (previous !== undefined && !isTaken(previous)) {
      this.#held.set(userId, previous);
      return formatIpv4(previous);
    }
    const { addressRange, reservedAddresses, subnet: text } = this.#local;
    const subnet = blockOf(text);
    const pool = new AddressPool(subnet, gateway, this.#cursor, used, {
      range: addressRange === null ? subnet : blockOf(addressRange),
      reserved: reservedAddresses.map(addressOf),
    });
    const address = pool.take();
    if (address === null) {
      this.#chosen.delete(userId);
      throw failure(
        "unavailable",
        `network ${this.#local.name}: no free address in ${this.#local.subnet}: ${this.#held.size} containers have one`,
      );
    }
    this.#cursor = pool.cursor;
    this.#held.set(userId, address);
    return formatIpv4(address);
  }

  release(userId: string): void {
    const address = this.#held.get(userId);
    if (address !== undefined) {
      this.#released.delete(userId);
      if (this.#isDynamic(address)) this.#released.set(userId, address);
      const [oldest = ""] = this.#released.keys();
      if (this.#released.size > releasedMax) this.#released.delete(oldest);
    }
    this.#held.delete(userId);
    this.#chosen.delete(userId);
  }

  /** A fixed address may be reserved, or outside the range. */
  #isDynamic(address: Ipv4): boolean {
    const { addressRange, reservedAddresses, subnet } = this.#local;
    return (
      contains(blockOf(addressRange ?? subnet), address) &&
      !reservedAddresses.includes(formatIpv4(address))
    );
  }

  /** IPv4 addresses whose IPv6 addresses these are. */
  #counterparts(addresses: readonly string[]): readonly Ipv4[] {
    const { ipv6, subnet } = this.#local;
    if (ipv6 === undefined) return [];
    return addresses.flatMap((address) => counterpartOf(ipv6, blockOf(subnet), address) ?? []);
  }
}

/** Numbers for ports without one and for those with a range, none of `taken`; the search for the former begins behind `last`. */
export function numberPorts(
  ports: readonly PublishedPort[],
  taken: OpenPorts,
  last: number,
): readonly PublishedPort[] {
  for (const port of ports) {
    if (port.published !== 0 && port.publishedMax === undefined) taken.add(port);
  }
  let next = last;
  return ports.map((port) => {
    if (port.publishedMax !== undefined) return inRange(port, port.publishedMax, taken);
    if (port.published !== 0) return port;
    for (let tried = firstChosenPort; tried <= lastChosenPort; tried++) {
      next = next < firstChosenPort || next >= lastChosenPort ? firstChosenPort : next + 1;
      const numbered = { ...port, published: next };
      if (taken.bar(numbered)) continue;
      taken.add(numbered);
      return numbered;
    }
    throw failure("unavailable", `no free port for ${port.target}/${port.protocol} on this node`);
  });
}

/** The port with the first free number of its range. */
function inRange(
  { publishedMax: _, ...port }: PublishedPort,
  last: number,
  taken: OpenPorts,
): PublishedPort {
  for (let published = port.published; published <= last; published++) {
    const numbered = { ...port, published };
    if (taken.bar(numbered)) continue;
    taken.add(numbered);
    return numbered;
  }
  const range = `${port.hostAddress ?? "0.0.0.0"}:${port.published}-${last}`;
  throw failure("internal", `Bind for ${range} failed: all its ports are allocated`);
}

function addressOf(address: string): Ipv4 {
  const value = parseIpv4(address);
  assert(value !== null, `${address} is an IPv4 address`);
  return value;
}

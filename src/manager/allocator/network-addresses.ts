/** The free addresses of all networks, as one decision finds and takes them. */

import { assert } from "../../lib/assert.ts";
import { type Cidr, formatIpv4, type Ipv4, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import { isEncrypted } from "../../model/encryption.ts";
import { isClusterNetwork } from "../../model/endpoint.ts";
import type { Network } from "../../model/network.ts";
import type { Attachment, NetworkAttachmentSpec, Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import {
  AddressPool,
  addressForMac,
  isHostAddress,
  macForAddress,
} from "../../overlay-net/plan/addresses.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";

export type AttachResult =
  | { readonly kind: "given"; readonly attachments: readonly Attachment[] }
  /** Nothing was taken, and this is why, in words for the user. */
  | { readonly kind: "waits"; readonly reason: string };

export class NetworkAddresses {
  readonly #view: View;
  readonly #networks = new Map<string, OpenNetwork | null>();

  /** Used within one reading of `view`. */
  constructor(view: View) {
    this.#view = view;
  }

  /** An address on each of these networks, or on none of them. */
  attach(specs: readonly NetworkAttachmentSpec[]): AttachResult {
    const wanted = distinct(specs.filter(isClusterNetwork));
    for (const { target } of wanted) {
      const reason = this.whyNone(target);
      if (reason !== null) return { kind: "waits", reason };
    }
    const attachments = wanted.map(({ target, aliases }) => ({
      ...this.#attachmentOf(target, this.take(target)),
      aliases,
    }));
    return { kind: "given", attachments };
  }

  /** The address that is asked for, or a free one for null; or why there is none, in words for the user. */
  attachOne(networkId: string, wanted: string | null): Attachment | { readonly reason: string } {
    if (wanted === null) {
      const reason = this.whyNone(networkId);
      return reason === null ? this.#attachmentOf(networkId, this.take(networkId)) : { reason };
    }
    const network = this.#open(networkId);
    if (network === null) return { reason: `network ${networkId} does not exist` };
    const { row, subnet } = network;
    const address = parseIpv4(wanted);
    if (address === null || !isHostAddress(subnet, address)) {
      return { reason: `no configured subnet or ip-range contain the IP address ${wanted}` };
    }
    const others = [row.gateway, ...Object.values(row.spec.reservedAddresses)].map(parseIpv4);
    if (others.includes(address) || [...usedAddresses(this.#view, row)].includes(address)) {
      return { reason: "Address already in use" };
    }
    return this.#attachmentOf(networkId, { address, prefixLength: subnet.prefixLength });
  }

  /** Why the network has no address to give, in words for the user; null when it has. */
  whyNone(networkId: string): string | null {
    const network = this.#open(networkId);
    if (network === null) return `network ${networkId} does not exist`;
    const { capacity, usedCount } = network.pool;
    if (usedCount < capacity) return null;
    return `no free IP in network ${network.row.spec.name} (${usedCount}/${capacity} in use)`;
  }

  /** The next free address of a network that has one. */
  take(networkId: string): { readonly address: Ipv4; readonly prefixLength: number } {
    const network = this.#open(networkId);
    const address = network?.pool.take() ?? null;
    assert(network !== null && address !== null, `network ${networkId} has room, as was seen`);
    return { address, prefixLength: network.subnet.prefixLength };
  }

  /** Writes where the next search on these networks starts. */
  cursorsOf(networkIds: Iterable<string>): readonly Action[] {
    const actions: Action[] = [];
    for (const id of networkIds) {
      const network = this.#open(id);
      assert(network !== null, `network ${id} gave an address`);
      const cursor = formatIpv4(network.pool.cursor);
      actions.push(updateRow("networks", network.row, { cursor }));
    }
    return actions;
  }

  #attachmentOf(
    networkId: string,
    { address, prefixLength }: { readonly address: Ipv4; readonly prefixLength: number },
  ): Attachment {
    const row = this.#open(networkId)?.row;
    return {
      networkId,
      address: formatIpv4(address),
      prefixLength,
      mac: macForAddress(address),
      aliases: [],
      ...(row !== undefined && isEncrypted(row) && { encrypted: true as const }),
    };
  }

  #open(id: string): OpenNetwork | null {
    const known = this.#networks.get(id);
    if (known !== undefined) return known;
    const row = this.#view.table("networks").get(id);
    const opened =
      row === undefined || row.removed ? null : open(row, usedAddresses(this.#view, row));
    this.#networks.set(id, opened);
    return opened;
  }
}

interface OpenNetwork {
  readonly row: Network;
  readonly subnet: Cidr;
  readonly pool: AddressPool;
}

function open(row: Network, used: Iterable<Ipv4>): OpenNetwork {
  const subnet = parseCidr(row.subnet)?.block;
  const gateway = parseIpv4(row.gateway);
  assert(
    subnet !== undefined && gateway !== null,
    `network ${row.id} has a subnet and a gateway, not ${row.subnet} and ${row.gateway}`,
  );
  const range = row.spec.addressRange === null ? null : parseCidr(row.spec.addressRange);
  const reserved = Object.values(row.spec.reservedAddresses).flatMap(
    (text) => parseIpv4(text) ?? [],
  );
  const limits = { range: range?.block ?? subnet, reserved };
  const cursor = parseIpv4(row.cursor) ?? gateway;
  const pool = new AddressPool(subnet, gateway, cursor, used, limits);
  return { row, subnet, pool };
}

/** Addresses on the network of tasks that are not over, of services, and on the ingress network of nodes. */
export function* usedAddresses(view: View, { id, spec }: Network): Generator<Ipv4> {
  for (const task of view.table("tasks").by("network", id)) {
    if (isTerminal(task.status.state)) continue;
    yield* addressesOn(id, task.attachments);
    // A MAC address that a user chose also reserves the IP address from which it would be derived.
    if (task.attached !== undefined)
      yield* task.attachments.flatMap(({ mac }) => addressForMac(mac) ?? []);
  }
  for (const { endpoint } of view.table("services").by("network", id)) {
    yield* addressesOn(id, endpoint?.virtualAddresses ?? []);
  }
  if (!spec.ingress) return;
  for (const { ingressAddress } of view.table("nodes").by("has-ingress-address", "yes")) {
    const address = ingressAddress === null ? null : parseIpv4(ingressAddress);
    if (address !== null) yield address;
  }
}

function* addressesOn(
  networkId: string,
  held: readonly Pick<Task["attachments"][number], "networkId" | "address">[],
): Generator<Ipv4> {
  for (const one of held) {
    const address = one.networkId === networkId ? parseIpv4(one.address) : null;
    if (address !== null) yield address;
  }
}

/** A network that is named twice gives one address. */
function distinct(specs: readonly NetworkAttachmentSpec[]): readonly NetworkAttachmentSpec[] {
  return [...new Map(specs.map((spec) => [spec.target, spec])).values()];
}

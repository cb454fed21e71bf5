/** Users of a node's networks, tasks and containers alike, with the addresses and the ports that the node gave them. */
import type { PublishedPort } from "../../model/port.ts";
import { portKey } from "../../model/port.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import type { NetworkUser } from "../plan/network-user.ts";
import { OpenPorts } from "../plan/published-ports.ts";
import { assignHostPorts, LocalAddresses } from "./local-addresses.ts";
import type { NetworkFailures } from "./network-failures.ts";

export interface KnownUser extends NetworkUser {
  /** As its spec has it. */
  readonly dns: ContainerSpec["dns"];
  /** Names that others know it by on networks of this node alone, its own first. Of a task: none, the managers tell them. */
  readonly names: readonly string[];
}
/** Why a user cannot have its ports. `isFinal`: it never will, as somebody else has one. */
export interface PortProblem {
  readonly why: string;
  readonly isFinal: boolean;
}

export class NetworkUsers {
  readonly #users = new Map<string, KnownUser>();
  readonly #addresses = new Map<string, LocalAddresses>();
  /** The port that was chosen last; the search goes on behind it. */
  #lastPort = 0;

  get(id: string): KnownUser | null {
    return this.#users.get(id) ?? null;
  }

  all(): readonly KnownUser[] {
    return [...this.#users.values()];
  }

  /** It has no longer an address on networks that it is not attached to. */
  put(user: KnownUser): void {
    this.#users.set(user.id, user);
    for (const [networkId, addresses] of this.#addresses) {
      const isOn = user.attachments.some((attachment) => attachment.networkId === networkId);
      if (!isOn) addresses.release(user.id);
    }
  }

  change(id: string, change: Partial<KnownUser>): void {
    const user = this.#users.get(id);
    if (user !== undefined) this.#users.set(id, { ...user, ...change });
  }

  /** Its addresses and ports are free again. False when nobody knew it. */
  remove(id: string): boolean {
    for (const addresses of this.#addresses.values()) addresses.release(id);
    return this.#users.delete(id);
  }

  /** Those attached to a network. */
  on(networkId: string): readonly KnownUser[] {
    return this.all().filter(({ attachments }) =>
      attachments.some((attachment) => attachment.networkId === networkId),
    );
  }

  /** Addresses of a network that this node has for itself. */
  addressesOf(network: LocalNetwork): LocalAddresses {
    const known = this.#addresses.get(network.id) ?? new LocalAddresses(network);
    this.#addresses.set(network.id, known);
    return known;
  }

  /** Takes the ports for a user, with numbers where it asks for none; it keeps those that it has. */
  takePorts(id: string, asked: readonly PublishedPort[]): void {
    const user = this.get(id);
    if (user === null || user.hostPorts.length > 0) return;
    const taken = new OpenPorts(this.all().flatMap(({ hostPorts }) => hostPorts));
    const hostPorts = assignHostPorts(asked, taken, this.#lastPort);
    this.#lastPort = chosen(asked, hostPorts).at(-1)?.published ?? this.#lastPort;
    this.change(id, { hostPorts });
  }

  /** The reason why the user cannot have its ports, as the last pass found; it has none then. "again": only numbers that were chosen for it are taken. */
  portProblem(
    id: string,
    asked: readonly PublishedPort[],
    failures: NetworkFailures,
  ): PortProblem | "again" | null {
    for (const port of this.get(id)?.hostPorts ?? []) {
      const key = portKey(port);
      const refused = failures.refused.get(id);
      const isRefused = refused !== undefined && portKey(refused) === key;
      const waits = failures.ports.get(key);
      if (waits !== undefined) return { why: `port ${key}: ${waits}`, isFinal: false };
      if (!isRefused && !failures.taken.has(key)) continue;
      this.change(id, { hostPorts: [] });
      if (chosen(asked, [port]).length > 0) return "again";
      const address = `${port.hostAddress ?? "0.0.0.0"}:${port.published}`;
      const why = isRefused
        ? `Bind for ${address} failed: port is already allocated`
        : `listen ${port.protocol}4 ${address}: bind: address already in use`;
      return { why, isFinal: true };
    }
    return null;
  }
}

/** Those of `ports` whose number the node chose: that container port was asked for without one. */
function chosen(
  asked: readonly PublishedPort[],
  ports: readonly PublishedPort[],
): readonly PublishedPort[] {
  const askedKeys = new Set(asked.map(portKey));
  const unnumbered = new Set(asked.filter((one) => one.published === 0).map((one) => one.target));
  return ports.filter((port) => !askedKeys.has(portKey(port)) && unnumbered.has(port.target));
}

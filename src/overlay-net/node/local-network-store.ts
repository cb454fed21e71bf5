/** Networks that users made on this node alone, kept on disk. */
import { join } from "node:path";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import type { LocalNetworkSpec } from "../../model/network.ts";
import {
  asGatewayNetwork,
  gatewayNetworkName,
  gatewayNetworkSpec,
} from "../plan/gateway-network.ts";
import {
  bridgeNameOf,
  freeBridgeName,
  type MachineNetworks,
  overlapsHost,
} from "../plan/host-bridges.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import {
  type LocalNumbers,
  localNetworkOf,
  planLocalNetwork,
  type SubnetPool,
} from "../plan/plan-local.ts";
import { localNetworkId } from "./default-bridge.ts";

/** A network as it is kept. */
export interface OwnNetwork {
  readonly id: string;
  readonly createdAt: InstantMs;
  readonly spec: LocalNetworkSpec;
  /** Null for settings that others are made from. */
  readonly numbers: LocalNumbers | null;
}
export interface OwnNetworksOptions {
  readonly dataRoot: string;
  readonly bridge: LocalNetwork;
  readonly pools: readonly SubnetPool[];
  /** Default driver options of new bridge networks. */
  readonly defaultOptions?: LocalNetworkSpec["driverOptions"];
  /** Reads the host's routes and interfaces. `bridges` are the bridges of this daemon, if they are known. */
  readonly machine: (bridges?: readonly string[]) => Promise<MachineNetworks>;
  readonly clock: Clock;
  readonly random: Random;
}

const fileName = "own-networks.json";

/** Reads the stored networks. */
export async function readOwnNetworks(dataRoot: string): Promise<readonly OwnNetwork[]> {
  return ((await readChecked(join(dataRoot, fileName))) as readonly OwnNetwork[] | null) ?? [];
}

export class OwnNetworks {
  readonly #options: OwnNetworksOptions;
  readonly #path: string;
  #rows: readonly OwnNetwork[];
  /** The networks as they are on this host, by ID. They are decided when the daemon starts or creates them. */
  readonly #placed = new Map<string, LocalNetwork>();
  #creatingGateway: Promise<unknown> | null = null;
  #written: Promise<void> = Promise.resolve();

  private constructor(options: OwnNetworksOptions, path: string, rows: readonly OwnNetwork[]) {
    this.#options = options;
    this.#path = path;
    this.#rows = rows;
  }

  static async open(options: OwnNetworksOptions): Promise<OwnNetworks> {
    const { dataRoot } = options;
    const networks = new OwnNetworks(
      options,
      join(dataRoot, fileName),
      await readOwnNetworks(dataRoot),
    );
    const machine = await options.machine();
    for (const row of networks.rows) networks.#place(row, machine);
    return networks;
  }

  get defaultOptions(): LocalNetworkSpec["driverOptions"] {
    return this.#options.defaultOptions ?? {};
  }

  /** Oldest first. */
  get rows(): readonly OwnNetwork[] {
    return this.#rows;
  }

  /** All networks of this node alone, `bridge` first. */
  all(): readonly LocalNetwork[] {
    const own = this.#rows.flatMap(({ id }) => this.#placed.get(id) ?? []);
    return [this.#options.bridge, ...own];
  }

  /** Returns the names of the bridges that these networks have on the host. */
  bridgeNames(): readonly string[] {
    return this.all().flatMap(({ bridgeName, macvlan }) =>
      macvlan === undefined ? bridgeName : [],
    );
  }

  /** Creates `docker_gwbridge` with a subnet outside `avoid`. Calls that overlap share one creation. */
  async createGateway(avoid: readonly string[]): Promise<void> {
    const driverOptions = { ...this.defaultOptions, ...gatewayNetworkSpec.driverOptions };
    this.#creatingGateway ??= this.create({ ...gatewayNetworkSpec, driverOptions }, avoid).finally(
      () => {
        this.#creatingGateway = null;
      },
    );
    await this.#creatingGateway;
  }

  /** An automatic subnet stays outside `avoid`. Throws ShoalError in docker's words; then there is no such network. */
  async create(asked: LocalNetworkSpec, avoid: readonly string[] = []): Promise<OwnNetwork> {
    const spec = this.#configured(asked);
    const { clock, pools, random } = this.#options;
    const machine = await this.#options.machine(this.bridgeNames());
    if (this.#rows.some((row) => row.spec.name === spec.name)) {
      throw failure("conflict", `network with name ${spec.name} already exists`);
    }
    const routes = [...machine.routes, ...avoid];
    const planned = planLocalNetwork(spec, this.all(), { ...machine, routes }, pools);
    if (planned instanceof ShoalError) throw planned;
    const numbers = spec.configOnly ? null : planned;
    const id = localNetworkId(random.id(), spec.name);
    const row: OwnNetwork = { id, createdAt: clock.now(), spec, numbers };
    // In force at once, so that the next one who asks sees it.
    this.#rows = [...this.#rows, row];
    this.#place(row, machine);
    try {
      await this.#save();
    } catch (error) {
      this.#rows = this.#rows.filter((other) => other !== row);
      this.#placed.delete(id);
      throw error;
    }
    return row;
  }

  async remove(id: string): Promise<void> {
    const gone = this.#rows.filter((row) => row.id === id);
    for (const { spec } of gone.filter((row) => row.spec.configOnly)) {
      if (this.#rows.some((row) => row.spec.configFrom === spec.name)) {
        throw failure("forbidden", `configuration network "${spec.name}" is in use`);
      }
    }
    this.#rows = this.#rows.filter((row) => row.id !== id);
    try {
      await this.#save();
    } catch (error) {
      this.#rows = [...this.#rows, ...gone];
      throw error;
    }
    this.#placed.delete(id);
  }

  #place({ id, numbers, spec }: OwnNetwork, machine: MachineNetworks): void {
    if (numbers === null) return;
    const network = localNetworkOf(id, spec, numbers);
    const isOverlapping = network.macvlan === undefined && overlapsHost(network.subnet, machine);
    const placed: LocalNetwork = isOverlapping ? { ...network, overlapsHost: true } : network;
    if (spec.name !== gatewayNetworkName) return void this.#placed.set(id, placed);
    // A dockerd on this host may have a bridge of the same name.
    const bridgeName = freeBridgeName(
      [network.bridgeName, "shoal_gwbridge"],
      bridgeNameOf(id),
      machine,
    );
    this.#placed.set(id, asGatewayNetwork({ ...placed, bridgeName }));
  }

  /** The spec with the settings that it takes from another. */
  #configured(spec: LocalNetworkSpec): LocalNetworkSpec {
    if (spec.configFrom === undefined) return spec;
    const source = this.#rows.find(
      (row) => row.spec.configOnly && row.spec.name === spec.configFrom,
    );
    if (source === undefined) {
      throw failure("not-found", `configuration network "${spec.configFrom}" not found`);
    }
    const { configOnly: _, name: __, internal: ___, attachable: ____, ...settings } = source.spec;
    const { driver } = spec;
    return { ...spec, ...settings, driver, labels: { ...settings.labels, ...spec.labels } };
  }

  /** One write after the other, each with all that there is by then. */
  async #save(): Promise<void> {
    const written = this.#written.then(() => writeChecked(this.#path, this.#rows));
    this.#written = written.catch(() => {});
    await written;
  }
}

/**
 * Chooses the address at which this node reaches each manager. A manager advertises one address,
 * and may also listen on addresses of the other family. `dialAddress` applies the choice.
 */
import { isDeepStrictEqual } from "node:util";
import { ShoalError } from "../lib/errors.ts";
import { getFamily, getHost } from "../lib/host-port.ts";
import { dialAddress, type HostAddresses } from "./advertised-addresses.ts";
import type { SwarmState } from "./swarm-state.ts";

export interface ManagerRoutesOptions {
  readonly state: () => SwarmState;
  readonly save: (change: Pick<SwarmState, "managerRoutes">) => Promise<void>;
  readonly host: Pick<HostAddresses, "sourceAddressFor">;
}

export class ManagerRoutes {
  readonly #options: ManagerRoutesOptions;
  /** The address that failed in the last attempt to reach a manager. */
  readonly #failed = new Map<string, string>();

  constructor(options: ManagerRoutesOptions) {
    this.#options = options;
  }

  /** Chooses again for every manager. An address is kept while the host has a route to it. */
  async refresh(): Promise<void> {
    const { state, save } = this.#options;
    const managerRoutes: Record<string, string> = {};
    for (const manager of Object.keys(state().managerAlternatives ?? {})) {
      const [address] = await this.#listCandidates(manager);
      managerRoutes[manager] = address ?? manager;
    }
    if (!isDeepStrictEqual(managerRoutes, state().managerRoutes ?? {}))
      await save({ managerRoutes });
  }

  /**
   * Opens a connection to a manager. Each call tries one address, so that a manager that is down
   * costs one timeout. After a failure the next call tries the next address, and the one that works
   * is saved.
   */
  async connect<T>(manager: string, open: (address: string) => Promise<T>): Promise<T> {
    const { state, save } = this.#options;
    if (
      manager === state().clusterAddress ||
      state().managerAlternatives?.[manager] === undefined
    ) {
      return await open(dialAddress(state(), manager));
    }
    const candidates = await this.#listCandidates(manager);
    const next = candidates.indexOf(this.#failed.get(manager) ?? "") + 1;
    const address = candidates[next % candidates.length] ?? manager;
    try {
      const connection = await open(address);
      this.#failed.delete(manager);
      if (address !== state().managerRoutes?.[manager]) {
        await save({ managerRoutes: { ...state().managerRoutes, [manager]: address } });
      }
      return connection;
    } catch (error) {
      if (error instanceof ShoalError && error.code === "unavailable") {
        this.#failed.set(manager, address);
      }
      throw error;
    }
  }

  /**
   * Returns the addresses to try, the current choice first. A node that advertises the same family
   * as the manager uses no alternative, because firewalls may admit only that family.
   */
  async #listCandidates(manager: string): Promise<readonly string[]> {
    const { clusterAddress, managerAlternatives, managerRoutes } = this.#options.state();
    const hasRoute = async (address: string) =>
      (await this.#options.host.sourceAddressFor(getHost(address))) !== null;
    if (getFamily(manager) === getFamily(clusterAddress) && (await hasRoute(manager)))
      return [manager];
    const routable: string[] = [];
    for (const address of [...(managerAlternatives?.[manager] ?? []), manager]) {
      if (await hasRoute(address)) routable.push(address);
    }
    const current = managerRoutes?.[manager];
    // The host may have no routes yet while it boots.
    if (routable.length === 0) return [current ?? manager];
    return routable.sort((a, b) => Number(b === current) - Number(a === current));
  }
}

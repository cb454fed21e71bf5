/**
 * A ContainerNetworks stub for an engine without networks. Containers run with no network or on the
 * host network.
 */
import { failure } from "../../lib/errors.ts";
import type { ContainerNetworks } from "../containers/networks.ts";

export const noNetworks: ContainerNetworks = {
  async resolve(endpoints) {
    const [first] = endpoints;
    if (first === undefined) return [];
    throw failure("not-found", `network ${first.networkName} not found`);
  },
  adopt: () => {},
  connect: async () => ({ networks: [], ports: [] }),
  attach: async () => {},
  release: async () => {},
};

/** Networks of an engine that has none: containers run without one, or in the machine's own. */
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

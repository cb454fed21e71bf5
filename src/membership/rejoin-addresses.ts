/** Determines the addresses of a member that runs `docker swarm join` again. */
import type { AdvertisedAddresses } from "../backend/swarm.ts";
import type { HostInterface } from "../io/host/info.ts";
import { resolveSingleManagerAddresses } from "./single-manager-addresses.ts";
import type { SwarmState } from "./swarm-state.ts";

/** Returns `state` with the addresses that the request specifies, and with `manager` to contact. */
export function resolveRejoinAddresses(
  request: AdvertisedAddresses,
  state: SwarmState,
  manager: string,
  interfaces: readonly HostInterface[],
): SwarmState {
  // The Docker CLI always sends a listen address.
  const hasListenAddress = !["", "0.0.0.0:2377"].includes(request.listenAddress);
  const hasAddress = hasListenAddress || request.advertiseAddress + request.dataPathAddress !== "";
  const addresses = hasAddress ? resolveSingleManagerAddresses(request, state, interfaces) : state;
  return { ...addresses, managers: [manager] };
}

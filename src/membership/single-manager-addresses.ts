/**
 * Determines the addresses of a manager that continues as the only one. Addresses that the user
 * does not specify are kept.
 */

import type { AdvertisedAddresses } from "../backend/swarm.ts";
import type { HostInterface } from "../io/host/info.ts";
import { present } from "../lib/assert.ts";
import { isUnspecifiedHost, joinAddress, splitAddress } from "../lib/host-port.ts";
import { resolveAdvertise, resolveDataPath, resolveListen } from "./addresses.ts";
import { isLocalAddress, toRequestedAddresses } from "./advertised-addresses.ts";
import type { SwarmState } from "./swarm-state.ts";

/**
 * Returns `previousState` with the addresses from `request` applied. Throws like `swarm init` if an
 * address cannot be determined.
 */
export function resolveSingleManagerAddresses(
  request: AdvertisedAddresses,
  previousState: SwarmState,
  interfaces: readonly HostInterface[],
): SwarmState {
  const { listenHost, listenPort, clusterAddress, dataPathAddress } = previousState;
  const isStillLocal = (host: string) =>
    isUnspecifiedHost(host) || isLocalAddress(host, interfaces);
  const requestedListen = resolveListen(request.listenAddress, interfaces);
  // The Docker CLI always sends a listen address, and 0.0.0.0:2377 is its default.
  const isDefault = requestedListen.host === "0.0.0.0" && requestedListen.port === 2377;
  const listen =
    isDefault && isStillLocal(listenHost)
      ? { host: listenHost, port: listenPort }
      : requestedListen;
  const previousAdvertise = present(splitAddress(clusterAddress), "a valid cluster address");
  const isExternal = previousState.asked?.here === false;
  const keepsAdvertised =
    isDefault &&
    request.advertiseAddress === "" &&
    (isExternal || isStillLocal(previousAdvertise.host));
  const advertise = keepsAdvertised
    ? previousAdvertise
    : resolveAdvertise(request.advertiseAddress, listen, interfaces);
  const hasOwnDataPath =
    dataPathAddress !== previousAdvertise.host && isStillLocal(dataPathAddress);
  const keepsDataPath = request.dataPathAddress === "" && hasOwnDataPath;
  const address = joinAddress(advertise.host, advertise.port);
  const requested = toRequestedAddresses(request, isLocalAddress(advertise.host, interfaces));
  return {
    ...previousState,
    managers: [address],
    listenHost: listen.host,
    listenPort: listen.port,
    clusterAddress: address,
    dataPathAddress: keepsDataPath
      ? dataPathAddress
      : resolveDataPath(request.dataPathAddress, advertise, interfaces),
    asked: {
      ...(keepsAdvertised ? (previousState.asked ?? requested) : requested),
      dataPath: keepsDataPath ? (previousState.asked?.dataPath ?? "") : request.dataPathAddress,
    },
  };
}

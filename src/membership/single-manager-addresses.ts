/** The addresses of a manager that goes on alone: those that its user names, and for the rest what it had. */
import type { AdvertisedAddresses } from "../backend/swarm.ts";
import type { HostInterface } from "../io/host/info.ts";
import {
  type ListenAddress,
  resolveAdvertise,
  resolveDataPath,
  resolveListen,
} from "./addresses.ts";
import { askedOf, isHere } from "./advertised-addresses.ts";
import type { SwarmState } from "./swarm-state.ts";

/** `before` with the addresses that `request` asks for. Throws as `swarm init` does when one cannot be found out. */
export function addressesAlone(
  request: AdvertisedAddresses,
  before: SwarmState,
  interfaces: readonly HostInterface[],
): SwarmState {
  const { listenHost, listenPort, clusterAddress, dataPathAddress } = before;
  const isStillHere = (host: string) => host === "0.0.0.0" || isHere(host, interfaces);
  const wanted = resolveListen(request.listenAddress, interfaces);
  // Docker's command always names a listening address, and means its default by 0.0.0.0:2377.
  const isDefault = wanted.host === "0.0.0.0" && wanted.port === 2377;
  const listen =
    isDefault && isStillHere(listenHost) ? { host: listenHost, port: listenPort } : wanted;
  const old = split(clusterAddress);
  const isOutside = before.asked?.here === false;
  const stays =
    isDefault && request.advertiseAddress === "" && (isOutside || isStillHere(old.host));
  const advertise = stays ? old : resolveAdvertise(request.advertiseAddress, listen, interfaces);
  const hasOwnDataPath = dataPathAddress !== old.host && isStillHere(dataPathAddress);
  const keepsDataPath = request.dataPathAddress === "" && hasOwnDataPath;
  const address = `${advertise.host}:${advertise.port}`;
  const asked = askedOf(request, isHere(advertise.host, interfaces));
  return {
    ...before,
    managers: [address],
    listenHost: listen.host,
    listenPort: listen.port,
    clusterAddress: address,
    dataPathAddress: keepsDataPath
      ? dataPathAddress
      : resolveDataPath(request.dataPathAddress, advertise, interfaces),
    asked: {
      ...(stays ? (before.asked ?? asked) : asked),
      dataPath: keepsDataPath ? (before.asked?.dataPath ?? "") : request.dataPathAddress,
    },
  };
}

function split(address: string): ListenAddress {
  const colon = address.lastIndexOf(":");
  return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
}

/** Checks what a node reports about its part in the mesh. The leader passes it on to all other nodes. */
import { splitAddress } from "../../../lib/host-port.ts";
import { parseIpv4 } from "../../../lib/ipv4.ts";
import { parseIpv6 } from "../../../lib/ipv6.ts";
import { type MeshStatus, meshPhases } from "../../../model/mesh.ts";
import { isMeshAddress } from "./addresses.ts";

const endpointsMax = 8;
const textLengthMax = 1_000;

export type Unchecked<T> = { readonly [K in keyof T]?: unknown } | null | undefined;

export function isMeshStatus(value: unknown): boolean {
  const status = value as Unchecked<MeshStatus>;
  return (
    isList(status?.keys, 2, (key) => typeof key === "string" && /^[0-9a-f]{64}$/.test(key)) &&
    isList(status?.endpoints, endpointsMax, isEndpoint) &&
    isPort(status?.port) &&
    [null, ...meshPhases].some((phase) => phase === status?.phase) &&
    Number.isSafeInteger(status?.reachedCount ?? 0)
  );
}

export function isEndpoint(value: unknown): boolean {
  const address = isText(value) ? splitAddress(value) : null;
  if (address === null || !isPort(address.port) || isMeshAddress(address.host)) return false;
  return parseIpv4(address.host) !== null || parseIpv6(address.host) !== null;
}

function isPort(value: unknown): boolean {
  return Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536;
}

export function isText(value: unknown): value is string {
  return typeof value === "string" && value.length <= textLengthMax;
}

export function isList(
  value: unknown,
  lengthMax: number,
  isItem: (item: unknown) => boolean,
): boolean {
  return Array.isArray(value) && value.length <= lengthMax && value.every(isItem);
}

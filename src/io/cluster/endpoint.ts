/** Converts the address of a cluster port to the options of a connection. */

import { lookup } from "node:dns";
import type { LookupFunction } from "node:net";
import { failure } from "../../lib/errors.ts";
import { type HostPort, splitAddress } from "../../lib/host-port.ts";
import { defaultClusterPort } from "../../model/defaults.ts";

/** The time after which the next address of a name is tried. Node.js would allow only 250 ms. */
const attemptTimeoutMs = 1_500;

export interface Endpoint extends HostPort {
  readonly lookup: LookupFunction;
  readonly autoSelectFamilyAttemptTimeout: number;
}

/** Parses `HOST` or `HOST:PORT`. Throws ShoalError("invalid") for anything else. */
export function toEndpoint(address: string): Endpoint {
  const parsed = splitAddress(address.trim(), defaultClusterPort);
  if (parsed === null || parsed.host === "") {
    throw failure("invalid", `invalid address "${address}": it must be HOST or HOST:PORT`);
  }
  return { ...parsed, lookup: lookUpIpv4First, autoSelectFamilyAttemptTimeout: attemptTimeoutMs };
}

/**
 * A joining node advertises the address from which it connects, and only an IPv4 address works in
 * every swarm. On a host without an IPv4 route, the attempt fails immediately.
 */
const lookUpIpv4First: LookupFunction = (hostname, options, callback) =>
  lookup(hostname, { ...options, verbatim: false }, callback);

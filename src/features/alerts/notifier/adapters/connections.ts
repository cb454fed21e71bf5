/** What the connections to all kinds of receivers share. */
import { lookup } from "node:dns";
import type { LookupFunction } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { errorMessage } from "../../../../lib/errors.ts";
import { forbiddenAddressText, isForbiddenAddress } from "../../model/address.ts";

export type TlsOptions = Pick<ConnectionOptions, "secureContext">;

/** Resolves a name, and refuses it if it leads to a forbidden address. */
export function guardLookup(resolve: LookupFunction = lookup as LookupFunction): LookupFunction {
  return (hostname, options, callback) =>
    resolve(hostname, options, (error, found, family) => {
      if (error !== null) return callback(error, found, family);
      const addresses = typeof found === "string" ? [found] : found.map(({ address }) => address);
      const refusal = addresses.some(isForbiddenAddress) ? new Error(forbiddenAddressText) : null;
      callback(refusal, found, family);
    });
}

const reasons: Readonly<Record<string, string>> = {
  ECONNREFUSED: "the connection was refused",
  ECONNRESET: "the connection was closed without a response",
  UND_ERR_SOCKET: "the connection was closed without a response",
  EHOSTUNREACH: "there is no route to the host",
  ENETUNREACH: "the network is unreachable",
  ENOTFOUND: "the host name does not exist",
  EAI_AGAIN: "the host name could not be resolved",
  ERR_SSL_WRONG_VERSION_NUMBER: "the server does not use TLS on this port",
};

/** The text stays the same between attempts, so that a lasting failure is stored only once. */
export function describeConnectionError(error: unknown): string {
  const cause: unknown = error instanceof AggregateError ? error.errors[0] : error;
  return reasons[(cause as NodeJS.ErrnoException).code ?? ""] ?? errorMessage(cause);
}

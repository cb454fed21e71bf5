/** Checks the settings that are written into a container's /etc/hosts and /etc/resolv.conf. */
import { failure } from "../lib/errors.ts";
import type { ContainerSpec } from "./task.ts";

/**
 * Throws if a value would inject an extra line into one of the files, or names a DNS server that
 * cannot be queried.
 */
export function validateEtcEntries(
  { dns, hosts }: Pick<ContainerSpec, "dns" | "hosts">,
  domainname = "",
): void {
  const fields = {
    "domain name": [domainname],
    "hosts entry": hosts,
    "DNS search domain": dns?.search ?? [],
    "DNS option": dns?.options ?? [],
  };
  for (const [field, values] of Object.entries(fields)) {
    const invalidValue = values.find((value) => /(?!\t)\p{Cc}/u.test(value));
    if (invalidValue === undefined) continue;
    throw failure(
      "invalid",
      `invalid ${field} ${JSON.stringify(invalidValue)}: it contains a line break or another control character`,
    );
  }
  if (/\s/.test(domainname)) {
    throw failure(
      "invalid",
      `invalid domain name ${JSON.stringify(domainname)}: it contains whitespace`,
    );
  }
  const scoped = dns?.nameservers.find((server) => server.includes("%"));
  if (scoped !== undefined) {
    throw failure(
      "not-implemented",
      `the DNS server ${scoped} has a zone, which is not supported; use an address without one`,
    );
  }
}

/** Stands for the container's own addresses in a hosts entry, as `host-gateway` does for the node's. */
export const ownAddressKeyword = "container-address";

/** Returns the names of a hosts entry for the container's own addresses, or null for another entry. */
export function readOwnNames(line: string): string | null {
  const [address, ...names] = line.trim().split(/\s+/);
  return address === ownAddressKeyword ? names.join(" ") : null;
}

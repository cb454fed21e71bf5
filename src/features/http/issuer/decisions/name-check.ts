/** Explains why a certificate authority may not reach the proxies under a name. */
import type { View } from "../../../../store/types.ts";
import { isServingEntry } from "../../control/entry-nodes.ts";
import { getHttpSettings } from "../../control/lookup.ts";

/** With `unknown`, the leader has no way to the address, although others may have one. */
export type ProbeResult = "answered" | "wrong-answer" | "closed" | "unknown";

export interface Entries {
  /** One address of each entry node that serves. */
  readonly serving: readonly string[];
  /** All addresses under which the managers know them. */
  readonly known: ReadonlySet<string>;
  readonly httpPort: number;
}

/** Certificate authorities validate on this port, whatever the proxies listen on. */
export const validationPort = 80;

export function listEntries(view: View): Entries {
  const { address: shared, httpPort } = getHttpSettings(view);
  const nodes = [...view.table("nodes").all()].filter((node) => isServingEntry(view, node));
  const serving = nodes.map(({ address }) => address);
  const reported = nodes.flatMap(({ description }) =>
    description === null
      ? []
      : [description.dataPathAddress, ...(description.otherAddresses ?? [])],
  );
  const others = [shared, ...reported];
  return { serving, known: new Set([...serving, ...others.filter((ip) => ip != null)]), httpPort };
}

/** Users choose the names, so the leader must not send requests to its own host or link for them. */
export function mayProbe(address: string, { known }: Entries): boolean {
  return known.has(address) || !/^(0\.|127\.|169\.254\.|::|fe[89ab].:|f[cd]..:)/i.test(address);
}

/** Returns null if nothing is wrong. A result of null means that the address was not probed. */
export function explainProbes(
  name: string,
  results: ReadonlyMap<string, ProbeResult | null>,
  { known, httpPort }: Entries,
): string | null {
  if (results.size === 0) return `${name} has no DNS record; point it to an entry node`;
  // The leader may lack an address family that the entry nodes have.
  const isPlausible = (ip: string, result: ProbeResult | null) =>
    result === "answered" || (result === "unknown" && (ip.includes(":") || known.has(ip)));
  const [address, result] =
    [...results].sort(([a], [b]) => (a < b ? -1 : 1)).find(([ip, one]) => !isPlausible(ip, one)) ??
    [];
  if (address === undefined) return null;
  const subject = `${name} points to ${address}`;
  if (!known.has(address)) {
    // A node can have IPv6 addresses that it does not report.
    const reason = address.includes(":")
      ? "where no entry node answers"
      : "which is not an entry node";
    return `${subject}, ${reason}`;
  }
  const advice =
    httpPort === validationPort ? "check its firewall" : `forward it to port ${httpPort}`;
  return result === "wrong-answer"
    ? `${subject}, but its port ${validationPort} does not answer challenges`
    : `${subject}, but its port ${validationPort} is closed; ${advice}`;
}

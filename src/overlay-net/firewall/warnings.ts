/**
 * Predicts how the host's firewall treats Shoal's traffic, and formats any problems as warnings for
 * `docker info`.
 */

import { readTable } from "../../io/host/read.ts";
import type { NativeResults } from "../../wire/native.ts";
import type { Family } from "./forwarding.ts";
import { forwardingProblems, forwardsUnrelatedTraffic } from "./forwarding-rules.ts";
import type { IptablesResult } from "./iptables.ts";
import { type NftListing, parseIptables, parseNft } from "./parse-rules.ts";
import { runProgram } from "./programs.ts";
import type { Ruleset } from "./ruleset.ts";

export const warning = (message: string, ...remedy: readonly string[]): string =>
  [`WARNING: ${message}`, ...remedy].join("\n         ");

export interface FamilyFacts extends IptablesResult {
  readonly family: Family;
  /** The value of the setting `iptables` or `ip6tables`. */
  readonly managesFirewall: boolean;
  /** True if Shoal enabled forwarding and `ip-forward-no-drop` is not set. */
  readonly mustDrop: boolean;
}

export async function familyWarnings(
  facts: FamilyFacts,
  { interfaces, tables }: NativeResults["firewall-state"],
): Promise<readonly string[]> {
  const { errors, family, listings, managesFirewall, mustDrop } = facts;
  const prefix = family === "IPv4" ? "ip" : "ip6";
  const settingName = `${prefix}tables`;
  const iptablesTable = listings.some(({ backend }) => backend === "nft")
    ? `${prefix} filter`
    : null;
  const nftRulesets = await Promise.all(
    tables
      .filter((table) => table.startsWith("inet ") || table.startsWith(`${prefix} `))
      .map((table) => readNftTable(table, table === iptablesTable)),
  );
  const rulesets = [
    ...listings.map(({ text, tool }) => parseIptables(tool, text)),
    ...nftRulesets.filter((ruleset) => ruleset !== null),
  ];
  const uplink = readTable("/proc/net/route").find((row) => row[1] === "00000000")?.[0] ?? null;
  const warnings = [
    ...errors.map((error) =>
      warning(
        `Shoal cannot ${managesFirewall ? "update" : "read"} the host's firewall: ${error}`,
        managesFirewall
          ? `Containers can be unreachable, and rules in DOCKER-USER may have no effect. Correct the error, or set "${settingName}": false.`
          : "Verify that the FORWARD chain protects published ports, because rules for incoming traffic do not apply to them.",
      ),
    ),
    ...forwardingProblems({
      rulesets,
      interfaces,
      uplink,
      managesFirewall,
      settingName,
    })
      .filter(({ certain }) => certain)
      .map(({ advice, commands, message }) => warning(message, advice, ...commands)),
  ];
  if (!managesFirewall && nftRulesets.includes(null)) {
    warnings.push(
      warning(
        `"${settingName}" is false, and the host's nftables rules could not be listed with nft.`,
        "Verify that a forward chain protects published ports, because rules for incoming traffic do not apply to them.",
      ),
    );
  }
  if (mustDrop && !nftRulesets.includes(null) && forwardsUnrelatedTraffic(rulesets)) {
    warnings.push(
      warning(
        `Shoal enabled ${family} forwarding, and no firewall rule stops this host from routing for other machines.`,
        managesFirewall && listings.length === 0
          ? `Install ${settingName} and restart the daemon, or set "ip-forward-no-drop": true if this is intended.`
          : `Run ${settingName} -P FORWARD DROP, or set "ip-forward-no-drop": true if this is intended.`,
      ),
    );
  }
  return warnings;
}

/**
 * Reads an nftables table, or returns null if it cannot be listed. If `listedByIptables` is true,
 * the built-in chains are omitted because iptables-nft has already listed them.
 */
async function readNftTable(table: string, listedByIptables: boolean): Promise<Ruleset | null> {
  try {
    const output = await runProgram("nft", ["-j", "-t", "list", "table", ...table.split(" ")]);
    const ruleset = parseNft(table, JSON.parse(output) as NftListing);
    const isListed = (name: string) => listedByIptables && ["INPUT", "FORWARD"].includes(name);
    return { ...ruleset, chains: ruleset.chains.filter(({ name }) => !isListed(name)) };
  } catch {
    return listedByIptables ? { tool: "nft", table, chains: [] } : null;
  }
}

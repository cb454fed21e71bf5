/**
 * Plans Shoal's changes to an iptables filter table. The rules use only interface names, addresses and verdicts:
 * iptables-nft stores those as native expressions, so they survive `nft list ruleset` and `nft -f`.
 */

import { meshDevicePrefix } from "../../features/mesh/model/addresses.ts";
import type { ExternalEndpoint } from "../../wire/native-firewall.ts";

export const userChain = "DOCKER-USER";
export const forwardChain = "SHOAL-FORWARD";
export const bridgedChain = "SHOAL-BRIDGED";
/** Accepts the packets from the mesh, which Shoal's own table filters. It exists only with the mesh. */
export const inputChain = "SHOAL-INPUT";

/** The names that dockerd gives its bridges. */
const dockerdBridgePattern = /^(docker0|docker_gwbridge|br-[0-9a-f]{12})$/;
/**
 * Matches interface names that are safe to use in a rule. Other names would need quoting, or would
 * end in the wildcard `+`.
 */
const safeNamePattern = /^\w[\w.@-]*$|^[.-][\w.-]*$/;

export interface FilterTable {
  readonly dropsByDefault: boolean;
  /** The rules of each chain that Shoal reads, without `-A CHAIN`. A chain that does not exist is absent. */
  readonly chains: ReadonlyMap<string, readonly string[]>;
}

export interface DesiredRules {
  readonly interfaces: readonly string[];
  readonly foreignBridges: readonly string[];
  /** The endpoints of this table's address family. */
  readonly externalEndpoints?: readonly ExternalEndpoint[];
  /** Whether to set the FORWARD policy to DROP. */
  readonly setsPolicy: boolean;
  /**
   * Whether Shoal set the DROP policy. If so, the policy must not affect traffic within other
   * programs' bridges, such as traffic between virtual machines.
   */
  readonly ownsPolicy: boolean;
}

/** Parses the output of `iptables -S`. */
export function parseFilterTable(listing: string): FilterTable {
  const chains = new Map<string, string[]>([
    ["FORWARD", []],
    ["INPUT", []],
  ]);
  for (const line of listing.split("\n")) {
    const [, verb, chain = "", rule = ""] = /^-([NA]) (\S+) ?(.*)$/.exec(line) ?? [];
    if (verb === "A") chains.get(chain)?.push(rule.trim());
    else if ([userChain, forwardChain, bridgedChain, inputChain].includes(chain))
      chains.set(chain, []);
  }
  return { dropsByDefault: /^-P FORWARD DROP/m.test(listing), chains };
}

/** Returns true if a rule in DOCKER-USER may drop packets, itself or in another chain. */
export function restrictsPorts(table: FilterTable): boolean {
  return (table.chains.get(userChain) ?? []).some((rule) =>
    /(?:^| )-[jg] (?!(?:ACCEPT|RETURN|LOG|NFLOG)\b)/.test(rule),
  );
}

/**
 * Returns the commands for `iptables-restore --noflush`. They do not change the rules of other
 * programs.
 */
export function planRules(table: FilterTable, desired: DesiredRules): readonly string[] {
  const foreignBridges = desired.foreignBridges.filter((name) => safeNamePattern.test(name));
  const endpoints = (desired.externalEndpoints ?? []).filter(({ bridge }) =>
    safeNamePattern.test(bridge),
  );
  const inAndOutRules = (name: string, target: string) => [
    `-i ${name} -j ${target}`,
    `-o ${name} -j ${target}`,
  ];
  const forwardChainRules = [
    // Leave dockerd's bridges to dockerd's rules, which also protect its containers from Shoal's.
    ...foreignBridges
      .filter((name) => dockerdBridgePattern.test(name))
      .filter((name) => !endpoints.some(({ bridge }) => bridge === name))
      .flatMap((name) => inAndOutRules(name, "RETURN")),
    // The firewall still decides about the other machines on the operator's bridges.
    ...endpoints.flatMap(({ address, bridge }) => {
      const host = `${address}/${address.includes(":") ? 128 : 32}`;
      return [`-s ${host} -i ${bridge} -j ACCEPT`, `-d ${host} -o ${bridge} -j ACCEPT`];
    }),
    ...desired.interfaces
      .filter((name) => safeNamePattern.test(name))
      .flatMap((name) => inAndOutRules(name, "ACCEPT")),
  ];
  const bridgedChainRules = foreignBridges
    .filter((name) => desired.ownsPolicy && !dockerdBridgePattern.test(name))
    .map((name) => `-i ${name} -o ${name} -j ACCEPT`);
  return [
    ...(desired.setsPolicy && !table.dropsByDefault ? ["-P FORWARD DROP"] : []),
    ...(table.chains.has(userChain) ? [] : [`-N ${userChain}`]),
    ...setChainRules(table, forwardChain, forwardChainRules),
    ...leadingJumps(table),
    ...(bridgedChainRules.length === 0
      ? removeChain(table, bridgedChain)
      : [...setChainRules(table, bridgedChain, bridgedChainRules), ...trailingJump(table)]),
    ...planInput(table, desired.interfaces),
  ];
}

/** Returns the commands that remove Shoal's chains. DOCKER-USER belongs to the operator and stays. */
export function planRemoval(table: FilterTable): readonly string[] {
  return [
    ...removeChain(table, forwardChain),
    ...removeChain(table, bridgedChain),
    ...planInput(table, []),
  ];
}

function planInput(table: FilterTable, interfaces: readonly string[]): readonly string[] {
  const rules = interfaces
    .filter((name) => name.startsWith(meshDevicePrefix) && safeNamePattern.test(name))
    .map((name) => `-i ${name} -j ACCEPT`);
  const jumps = (table.chains.get("INPUT") ?? []).filter((rule) => rule === `-j ${inputChain}`);
  if (rules.length === 0)
    return [...jumps.map((rule) => `-D INPUT ${rule}`), ...removeChain(table, inputChain)];
  const jump = jumps.length === 0 ? [`-I INPUT 1 -j ${inputChain}`] : [];
  return [...setChainRules(table, inputChain, rules), ...jump];
}

const forwardRules = (table: FilterTable) => table.chains.get("FORWARD") ?? [];

function setChainRules(
  table: FilterTable,
  chain: string,
  rules: readonly string[],
): readonly string[] {
  const current = table.chains.get(chain);
  if (current?.join("\n") === rules.join("\n")) return [];
  return [`${current ? "-F" : "-N"} ${chain}`, ...rules.map((rule) => `-A ${chain} ${rule}`)];
}

function deleteJumps(table: FilterTable, chain: string): readonly string[] {
  return forwardRules(table)
    .filter((rule) => rule === `-j ${chain}`)
    .map((rule) => `-D FORWARD ${rule}`);
}

function removeChain(table: FilterTable, chain: string): readonly string[] {
  if (!table.chains.has(chain)) return [];
  return [...deleteJumps(table, chain), `-F ${chain}`, `-X ${chain}`];
}

/**
 * Returns the commands that put the jump to Shoal's chain after the jump to DOCKER-USER. Rules that
 * were later inserted above both keep their position.
 */
function leadingJumps(table: FilterTable): readonly string[] {
  const rules = forwardRules(table);
  const userJumpIndex = rules.indexOf(`-j ${userChain}`);
  const shoalJumpIndex = rules.indexOf(`-j ${forwardChain}`);
  if (userJumpIndex === -1) {
    const jump = `-I FORWARD 1 -j ${userChain}`;
    return shoalJumpIndex === -1 ? [jump, `-I FORWARD 2 -j ${forwardChain}`] : [jump];
  }
  if (shoalJumpIndex > userJumpIndex) return [];
  const precedingRuleCount = rules
    .slice(0, userJumpIndex)
    .filter((rule) => rule !== `-j ${forwardChain}`).length;
  return [
    ...deleteJumps(table, forwardChain),
    `-I FORWARD ${precedingRuleCount + 2} -j ${forwardChain}`,
  ];
}

/**
 * Returns the commands that make the jump to SHOAL-BRIDGED the last rule, so that it overrides only
 * the policy and no other rule.
 */
function trailingJump(table: FilterTable): readonly string[] {
  const rules = forwardRules(table);
  const index = rules.indexOf(`-j ${bridgedChain}`);
  if (index !== -1 && index === rules.length - 1) return [];
  return [...deleteJumps(table, bridgedChain), `-A FORWARD -j ${bridgedChain}`];
}

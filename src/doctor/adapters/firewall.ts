/** Lists the host's firewall rules. A backend that is not in use is not queried, because that would load its kernel modules. */

import { readText, toolOutput } from "../../io/host/read.ts";
import {
  type NftListing,
  parseIptables,
  parseNft,
} from "../../overlay-net/firewall/parse-rules.ts";
import { moduleState } from "../kernel.ts";
import type { HostFacts, KernelFacts } from "../types.ts";

type Rulesets = HostFacts["firewall"];

export async function readFirewall(kernel: KernelFacts, isRoot: boolean): Promise<Rulesets> {
  if (!isRoot) return [{ unavailable: "Reading the firewall rules requires root." }];
  const version = await toolOutput("iptables", "--version");
  const defaultBackend = version === null ? null : version.includes("nf_tables") ? "nft" : "legacy";
  const readIptables = async (backend: string) => {
    const tool = backend === defaultBackend ? "iptables" : `iptables-${backend}`;
    const listing = await toolOutput(tool, "-S");
    return listing?.includes("-P FORWARD") ? parseIptables(tool, listing) : null;
  };
  const rulesets: Rulesets[number][] = [];
  if (/^filter$/m.test(readText("/proc/net/ip_tables_names") ?? "")) {
    const unavailable = "The legacy iptables rules could not be listed with iptables-legacy.";
    rulesets.push((await readIptables("legacy")) ?? { unavailable });
  }
  if (["loadable", "missing"].includes(moduleState(kernel, "nf_tables", "NF_TABLES"))) {
    return rulesets;
  }
  const iptablesNft = await readIptables("nft");
  if (iptablesNft !== null) rulesets.push(iptablesNft);
  return [...rulesets, ...(await readNftTables(iptablesNft !== null))];
}

/** Lists other programs' nftables tables that filter IPv4 packets. */
async function readNftTables(hasIptables: boolean): Promise<Rulesets> {
  const list = async (...args: string[]) => {
    const output = await toolOutput("nft", "-j", "list", ...args);
    return output ? (JSON.parse(output) as NftListing) : null;
  };
  const chains = await list("chains");
  if (chains === null)
    return [{ unavailable: "Native nftables rules could not be listed with nft." }];
  const tables = chains.nftables
    .flatMap(({ chain }) => chain ?? [])
    .filter(
      ({ family, table }) =>
        ["ip", "inet"].includes(family) && !["shoal", "shoal-mesh"].includes(table),
    )
    .filter(({ hook }) => hook === "input" || hook === "forward")
    // iptables-nft has already listed its own chains, including the matches that nft cannot show.
    .filter(
      ({ family, name, table }) =>
        !(hasIptables && /^ip filter (INPUT|FORWARD)$/.test(`${family} ${table} ${name}`)),
    )
    .map(({ family, table }) => `${family} ${table}`);
  return await Promise.all(
    [...new Set(tables)].map(async (table) => {
      const listing = await list("table", ...table.split(" "));
      if (listing !== null) return parseNft(table, listing);
      return { unavailable: `The nftables table ${table} could not be listed.` };
    }),
  );
}

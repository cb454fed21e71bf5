/** Converts the listings of iptables and nft into rulesets. */
import { groupBy } from "../plan/group-by.ts";
import type { Chain, Condition, Rule, Ruleset } from "./ruleset.ts";

const unevaluated: Condition = { field: "other", values: [], negated: false };

const iptablesFields = new Map<string, Condition["field"]>([
  ["-i", "in"],
  ["-o", "out"],
  ["-p", "protocol"],
  ["--dport", "port"],
  ["--dports", "port"],
  ["--ctstate", "state"],
  ["--state", "state"],
]);
const iptablesActions = new Map<string, Rule["action"]>([
  ["ACCEPT", "accept"],
  ["DROP", "drop"],
  ["REJECT", "drop"],
  ["RETURN", "return"],
]);

/** Parses the output of `iptables -S`. */
export function parseIptables(tool: string, listing: string): Ruleset {
  const lines = listing
    .split("\n")
    .map((line): readonly string[] => line.match(/"(?:\\.|[^"\\])*"|\S+/g) ?? []);
  const rules = groupBy(
    lines.filter(([verb]) => verb === "-A"),
    ([, chain = ""]) => chain,
  );
  const chains = lines
    .filter(([verb]) => verb === "-P" || verb === "-N")
    .map(
      ([verb, name = "", policy]): Chain => ({
        name,
        hook: verb === "-P" ? name.toLowerCase() : null,
        policy: policy === "DROP" ? "drop" : "accept",
        rules: (rules.get(name) ?? []).flatMap((words) => iptablesRule(words.slice(2))),
      }),
    );
  return { tool, table: "filter", chains };
}

function iptablesRule(words: readonly string[]): readonly Rule[] {
  const conditions: Condition[] = [];
  for (const [index, word] of words.entries()) {
    const value = words[index + 1] ?? "";
    if (word === "-j" || word === "-g") {
      const action = iptablesActions.get(value) ?? (word === "-j" ? "jump" : "goto");
      return [{ conditions, action, target: value }];
    }
    if (!word.startsWith("-") || word === "-m" || word === "--comment") continue;
    const isToHost = word === "--dst-type" && value === "LOCAL";
    const field = isToHost ? "toHost" : (iptablesFields.get(word) ?? "other");
    const values = (field === "state" ? value.toLowerCase() : value).split(",");
    conditions.push({ field, values, negated: words[index - 1] === "!" });
  }
  return [];
}

/** The parts of libnftables-json(5) that the model uses. */
type NftValue =
  | string
  | number
  | readonly NftValue[]
  | { readonly set?: readonly NftValue[]; readonly range?: readonly number[] };
interface NftKey {
  readonly meta?: { readonly key: string };
  readonly ct?: { readonly key: string };
  readonly payload?: { readonly protocol?: string; readonly field?: string };
}
interface NftStatement {
  readonly match?: { readonly op: string; readonly left: NftKey; readonly right: NftValue };
  readonly vmap?: {
    readonly key: NftKey;
    readonly data: string | { readonly set: readonly (readonly [NftValue, NftStatement])[] };
  };
  readonly jump?: { readonly target: string };
  readonly goto?: { readonly target: string };
}
export interface NftListing {
  readonly nftables: readonly {
    readonly chain?: {
      readonly family: string;
      readonly table: string;
      readonly name: string;
      readonly hook?: string;
      readonly policy?: string;
    };
    readonly rule?: { readonly chain: string; readonly expr: readonly NftStatement[] };
  }[];
}

const nftFields = new Map<string | undefined, Condition["field"]>([
  ["iif", "in"],
  ["iifname", "in"],
  ["oif", "out"],
  ["oifname", "out"],
  ["iifgroup", "inGroup"],
  ["oifgroup", "outGroup"],
  ["l4proto", "protocol"],
  ["protocol", "protocol"],
  ["dport", "port"],
  ["state", "state"],
  ["status", "state"],
]);

/** Converts the output of `nft -j list table`. */
export function parseNft(table: string, { nftables }: NftListing): Ruleset {
  const rules = groupBy(
    nftables.flatMap(({ rule }) => rule ?? []),
    ({ chain }) => chain,
  );
  const chains = nftables
    .flatMap(({ chain }) => chain ?? [])
    .map(
      ({ hook, name, policy }): Chain => ({
        name,
        hook: hook ?? null,
        policy: policy === "drop" ? "drop" : "accept",
        rules: (rules.get(name) ?? []).flatMap(({ expr }) => nftRule(expr, [])),
      }),
    );
  return { tool: "nft", table, chains };
}

/**
 * Converts one nft rule. A rule without a verdict yields nothing, and a verdict map yields one rule
 * for each entry.
 */
function nftRule(
  statements: readonly NftStatement[],
  initialConditions: readonly Condition[],
): Rule[] {
  const conditions = [...initialConditions];
  for (const statement of statements) {
    const { goto, jump, match, vmap } = statement;
    if (match) conditions.push(...nftConditions(match.left, match.op, match.right));
    if ("limit" in statement || "xt" in statement) conditions.push(unevaluated);
    if ("accept" in statement) return [{ conditions, action: "accept" }];
    if ("drop" in statement || "reject" in statement) return [{ conditions, action: "drop" }];
    if ("return" in statement) return [{ conditions, action: "return" }];
    if (jump) return [{ conditions, action: "jump", target: jump.target }];
    if (goto) return [{ conditions, action: "goto", target: goto.target }];
    if (vmap === undefined) continue;
    // A named map is not resolved, so it can yield either verdict.
    if (typeof vmap.data === "string") {
      conditions.push(unevaluated);
      return (["accept", "drop"] as const).map((action) => ({ conditions, action }));
    }
    return vmap.data.set.flatMap(([value, verdict]) =>
      nftRule([verdict], [...conditions, ...nftConditions(vmap.key, "==", value)]),
    );
  }
  return [];
}

function nftConditions({ ct, meta, payload }: NftKey, op: string, right: NftValue): Condition[] {
  const protocol = payload?.protocol ?? "";
  // A match on a port, or on an IPv6 or ICMP header field, also implies a match on that protocol.
  const implied: Condition[] = ["", "ip", "th"].includes(protocol)
    ? []
    : [{ field: "protocol", values: [protocol], negated: false }];
  const field =
    meta?.key === "protocol" ? undefined : nftFields.get((meta ?? ct)?.key ?? payload?.field);
  const values = nftValues(right);
  const isEvaluated =
    ["==", "!=", "in"].includes(op) && !values.some((value) => value.startsWith("@"));
  return [...implied, field && isEvaluated ? { field, values, negated: op === "!=" } : unevaluated];
}

/**
 * Converts a value to a list of alternatives. An unsupported value becomes `@`, so it is treated
 * like a named set and is not evaluated.
 */
function nftValues(value: NftValue): readonly string[] {
  if (typeof value !== "object") return [String(value).replace(/\*$/, "+")];
  if ("length" in value) return value.flatMap(nftValues);
  return value.set?.flatMap(nftValues) ?? [value.range?.join(":") ?? "@"];
}

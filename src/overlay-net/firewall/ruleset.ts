/** A simplified model of a firewall, which predicts the verdict for the first packet of an IPv4 connection. */

/** The limit on nested jumps. The kernel's own limit in nf_tables is 16. */
const depthMax = 32;

export interface Condition {
  /**
   * The packet field to match. `other` represents every match that the model does not evaluate,
   * such as a source address.
   */
  readonly field:
    | "in"
    | "out"
    | "inGroup"
    | "outGroup"
    | "protocol"
    | "port"
    | "state"
    | "toHost"
    | "other";
  /**
   * The values, of which one must match. An interface name can end in the wildcard `+`, and a port
   * can be a range `FROM:TO`.
   */
  readonly values: readonly string[];
  readonly negated: boolean;
}

export interface Rule {
  readonly conditions: readonly Condition[];
  readonly action: "accept" | "drop" | "return" | "jump" | "goto";
  /** The target chain of a jump or goto. */
  readonly target?: string;
}

export interface Chain {
  readonly name: string;
  /**
   * The netfilter hook of a base chain. Null for a chain that is only reachable from other chains.
   */
  readonly hook: string | null;
  readonly policy: "accept" | "drop";
  readonly rules: readonly Rule[];
}

export interface Ruleset {
  /** The command that edits the rules: `nft`, `iptables`, `iptables-legacy` or `iptables-nft`. */
  readonly tool: string;
  /** The table name. For nft it includes the family, such as `inet filter`. */
  readonly table: string;
  readonly chains: readonly Chain[];
}

export interface Packet {
  readonly in: string;
  readonly out: string;
  /** True if the destination is known to be an address of the host. */
  readonly toHost?: true;
  /** The device groups of the two interfaces. The default is 0. */
  readonly inGroup?: string;
  readonly outGroup?: string;
  readonly protocol: "tcp" | "udp";
  /** The destination port. Null means any port. */
  readonly port: number | null;
  /** The connection tracking states, in lower case. */
  readonly states: readonly string[];
  /**
   * If true, the packet is assumed to fail every match that the model does not evaluate, so the
   * verdict is never conditional.
   */
  readonly failsUnknownMatches?: boolean;
}

/** `conditional` means that the verdict depends on a match that the model does not evaluate. */
export type Verdict = "accepted" | "dropped" | "conditional";

type Outcome = "accept" | "drop" | "return";

export function computeVerdict({ chains }: Ruleset, baseChain: Chain, packet: Packet): Verdict {
  const byName = new Map(chains.map((chain) => [chain.name, chain]));
  const outcomeCache = new Map<Chain, ReadonlySet<Outcome>>();
  const evaluateTarget = (name: string | undefined, depth: number): ReadonlySet<Outcome> => {
    const chain = byName.get(name ?? "");
    if (chain === undefined || depth > depthMax) return new Set(["return"]);
    const outcomes = outcomeCache.get(chain) ?? evaluateChain(chain, depth);
    outcomeCache.set(chain, outcomes);
    return outcomes;
  };
  const evaluateChain = ({ rules }: Chain, depth: number): ReadonlySet<Outcome> => {
    const outcomes = new Set<Outcome>();
    for (const { action, conditions, target } of rules) {
      const matches = conditions.map((condition) => evaluateCondition(condition, packet));
      if (matches.includes(false)) continue;
      const isCall = action === "jump" || action === "goto";
      const results = new Set(isCall ? evaluateTarget(target, depth + 1) : [action]);
      const continues = action === "jump" && results.delete("return");
      for (const result of results) outcomes.add(result);
      if (!continues && !matches.includes(null)) return outcomes;
    }
    return outcomes.add("return");
  };
  const verdicts = [...evaluateChain(baseChain, 0)].map((outcome) =>
    outcome === "return" ? baseChain.policy : outcome,
  );
  if (!verdicts.includes("drop")) return "accepted";
  return verdicts.includes("accept") ? "conditional" : "dropped";
}

/**
 * Evaluates a condition. Returns null if it holds for only some of the packets that `packet`
 * represents.
 */
function evaluateCondition({ field, negated, values }: Condition, packet: Packet): boolean | null {
  const { port } = packet;
  if (field === "toHost" && packet.toHost) return !negated;
  if (field === "other" || field === "toHost" || (field === "port" && port === null)) {
    return packet.failsUnknownMatches ? negated : null;
  }
  const found = values.some((value) => {
    if (field === "state") return packet.states.includes(value);
    if (field === "port") {
      const [from = 0, to = from] = value.split(":").map(Number);
      return port !== null && from <= port && port <= to;
    }
    const actual = packet[field] ?? "0";
    return value.endsWith("+") ? actual.startsWith(value.slice(0, -1)) : actual === value;
  });
  return found !== negated;
}

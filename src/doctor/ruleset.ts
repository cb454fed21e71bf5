/** A simplified model of a firewall, which predicts the verdict for the first packet of an IPv4 connection. */

/** The limit on nested jumps. The kernel's own limit in nf_tables is 16. */
const depthMax = 32;

export interface Condition {
  /** `other` stands for every match that the model does not evaluate, such as a source address. */
  readonly field: "in" | "out" | "inGroup" | "outGroup" | "protocol" | "port" | "state" | "other";
  /** Alternatives. An interface name can end in `+`, and a port can be a range `FROM:TO`. */
  readonly values: readonly string[];
  readonly negated: boolean;
}

export interface Rule {
  readonly conditions: readonly Condition[];
  readonly action: "accept" | "drop" | "return" | "jump" | "goto";
  /** The chain of a jump or goto. */
  readonly target?: string;
}

export interface Chain {
  readonly name: string;
  /** Null for a chain that only other chains reach. */
  readonly hook: string | null;
  readonly policy: "accept" | "drop";
  readonly rules: readonly Rule[];
}

export interface Ruleset {
  /** The command that edits the rules: `nft`, `iptables`, `iptables-legacy` or `iptables-nft`. */
  readonly tool: string;
  /** For nft, the family and the name, such as `inet filter`. */
  readonly table: string;
  readonly chains: readonly Chain[];
}

export interface Packet {
  readonly in: string;
  readonly out: string;
  /** The device groups of the two interfaces. The default is 0. */
  readonly inGroup?: string;
  readonly outGroup?: string;
  readonly protocol: "tcp" | "udp";
  /** Null stands for any port. */
  readonly port: number | null;
  /** The connection tracking states, in lower case. */
  readonly states: readonly string[];
  /** Assumes that no match which the model does not evaluate applies. The verdict is then never conditional. */
  readonly typical?: boolean;
}

/** `conditional` means that the verdict depends on a match that the model does not evaluate. */
export type Verdict = "accepted" | "dropped" | "conditional";

type Outcome = "accept" | "drop" | "return";

export function verdictOf({ chains }: Ruleset, base: Chain, packet: Packet): Verdict {
  const byName = new Map(chains.map((chain) => [chain.name, chain]));
  const known = new Map<Chain, ReadonlySet<Outcome>>();
  const enter = (name: string | undefined, depth: number): ReadonlySet<Outcome> => {
    const chain = byName.get(name ?? "");
    if (chain === undefined || depth > depthMax) return new Set(["return"]);
    const outcomes = known.get(chain) ?? walk(chain, depth);
    known.set(chain, outcomes);
    return outcomes;
  };
  const walk = ({ rules }: Chain, depth: number): ReadonlySet<Outcome> => {
    const outcomes = new Set<Outcome>();
    for (const { action, conditions, target } of rules) {
      const matches = conditions.map((condition) => matchOf(condition, packet));
      if (matches.includes(false)) continue;
      const isCall = action === "jump" || action === "goto";
      const results = new Set(isCall ? enter(target, depth + 1) : [action]);
      const continues = action === "jump" && results.delete("return");
      for (const result of results) outcomes.add(result);
      if (!continues && !matches.includes(null)) return outcomes;
    }
    return outcomes.add("return");
  };
  const verdicts = [...walk(base, 0)].map((one) => (one === "return" ? base.policy : one));
  if (!verdicts.includes("drop")) return "accepted";
  return verdicts.includes("accept") ? "conditional" : "dropped";
}

/** Returns null if the condition holds for only some of the packets that `packet` stands for. */
function matchOf({ field, negated, values }: Condition, packet: Packet): boolean | null {
  const { port } = packet;
  if (field === "other" || (field === "port" && port === null)) {
    return packet.typical ? negated : null;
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

/** Predicts how the host's firewall treats forwarded packets. `shoal doctor` and `docker info` report the result. */
import { type Chain, computeVerdict, type Packet, type Rule, type Ruleset } from "./ruleset.ts";

/** The device group of Shoal's host interfaces: "shoa" as a number. */
export const deviceGroup = 0x73686f61;
/** Limits the work on a node with many networks. */
const interfacesMax = 16;

export const saveAdvice =
  "Add the rules to your saved firewall configuration, or a reboot removes them.";

export interface ForwardingFacts {
  readonly rulesets: readonly Ruleset[];
  /** Shoal's host interfaces. */
  readonly interfaces: readonly string[];
  readonly uplink: string | null;
  /**
   * The name of the setting that lets Shoal change the firewall. `managesFirewall` is its value.
   */
  readonly settingName: string;
  readonly managesFirewall: boolean;
}

export interface Problem {
  readonly kind: "dropped" | "bypassed";
  /** False if the verdict depends on matches that the model does not evaluate. */
  readonly certain: boolean;
  readonly message: string;
  readonly advice: string;
  readonly commands: readonly string[];
}

/** A base chain with its ruleset. Every base chain of a hook must accept a packet. */
export interface Filter {
  readonly ruleset: Ruleset;
  readonly chain: Chain;
}

export function findFilters(rulesets: readonly Ruleset[], hook: string): readonly Filter[] {
  return rulesets.flatMap((ruleset) =>
    ruleset.chains.filter((chain) => chain.hook === hook).map((chain) => ({ ruleset, chain })),
  );
}

export function detectFirewallManager({ chain, ruleset }: Filter): "ufw" | "firewalld" | null {
  const targets = chain.rules.map(({ target }) => target ?? "");
  if (targets.some((name) => /^ufw6?-/.test(name))) return "ufw";
  const isFirewalld =
    ruleset.table.endsWith(" firewalld") || targets.some((name) => name.endsWith("_ZONES"));
  return isFirewalld ? "firewalld" : null;
}

export function describeFilter(filter: Filter): string {
  const { chain, ruleset } = filter;
  const owner = ruleset.tool === "nft" ? `nftables table ${ruleset.table}` : ruleset.tool;
  return detectFirewallManager(filter) ?? `The ${chain.name} chain of ${owner}`;
}

const newTcpConnection = { protocol: "tcp", port: null, states: ["new"] } as const;
const outgoingPacket = (device: string, uplink: string | null): Packet => ({
  ...newTcpConnection,
  in: device,
  out: uplink ?? "",
  inGroup: String(deviceGroup),
});
const publishedPortPacket = (device: string, uplink: string | null): Packet => ({
  ...newTcpConnection,
  in: uplink ?? "",
  out: device,
  outGroup: String(deviceGroup),
  states: ["new", "dnat"],
});

/**
 * Returns true if every forward chain accepts the packet, ignoring rules with matches that the
 * model does not evaluate.
 */
function passesByDefault(rulesets: readonly Ruleset[], packet: Packet): boolean {
  return findFilters(rulesets, "forward").every(
    ({ chain, ruleset }) =>
      computeVerdict(ruleset, chain, { ...packet, failsUnknownMatches: true }) === "accepted",
  );
}

/** Returns true if the firewall forwards packets between interfaces that it has no rules for. */
export function forwardsUnrelatedTraffic(rulesets: readonly Ruleset[]): boolean {
  return passesByDefault(rulesets, { ...newTcpConnection, in: "", out: "" });
}

export function forwardingProblems(facts: ForwardingFacts): readonly Problem[] {
  // Drop rules in DOCKER-USER deliberately target containers, so they are not reported.
  const rulesets = facts.rulesets.map((ruleset) => ({
    ...ruleset,
    chains: ruleset.chains.filter(({ name }) => name !== "DOCKER-USER"),
  }));
  return [
    ...findFilters(rulesets, "forward").flatMap((filter) => dropProblems(filter, facts)),
    ...bypassProblems(facts),
  ];
}

function dropProblems(filter: Filter, facts: ForwardingFacts): readonly Problem[] {
  const { interfaces, managesFirewall, uplink } = facts;
  // With "iptables": false, the operator decides which published ports are reachable.
  const packetBuilders = managesFirewall ? [outgoingPacket, publishedPortPacket] : [outgoingPacket];
  const verdicts = (device: string, chain = filter.chain) =>
    packetBuilders.map((packet) => computeVerdict(filter.ruleset, chain, packet(device, uplink)));
  const affected = interfaces
    .slice(0, interfacesMax)
    .filter((device) => verdicts(device).some((verdict) => verdict !== "accepted"));
  if (affected.length === 0) return [];
  const droppedBy = (chain: Chain) =>
    affected.filter((device) => verdicts(device, chain).includes("dropped"));
  const dropped = droppedBy(filter.chain);
  if (dropped.length === 0) {
    return [
      {
        kind: "dropped",
        certain: false,
        message: `${describeFilter(filter)} can drop some of the traffic of containers (${affected.join(", ")}).`,
        advice:
          "The verdict depends on addresses, ports or other matches. Verify that containers can connect out and that published ports answer.",
        commands: [],
      },
    ];
  }
  const acceptAll: Rule = { conditions: [], action: "accept" };
  // Appended rules leave the operator's own restrictions in effect, so they are preferred where they suffice.
  const canAppend =
    droppedBy({ ...filter.chain, rules: [...filter.chain.rules, acceptAll] }).length === 0;
  const message = `${describeFilter(filter)} drops the traffic of containers (${dropped.join(", ")}).`;
  return [
    {
      kind: "dropped",
      certain: true,
      message,
      ...suggestRemedy(filter, dropped, canAppend, facts),
    },
  ];
}

function suggestRemedy(
  filter: Filter,
  devices: readonly string[],
  canAppend: boolean,
  { settingName, managesFirewall }: ForwardingFacts,
): Pick<Problem, "advice" | "commands"> {
  const { chain, ruleset } = filter;
  const manager = detectFirewallManager(filter);
  if (ruleset.tool === "nft" && manager === null) {
    const rule = (match: string) =>
      `nft '${canAppend ? "add" : "insert"} rule ${ruleset.table} ${chain.name} ${match} accept'`;
    const replies = managesFirewall ? "" : " ct state established,related";
    return {
      advice: `Shoal does not change the nftables tables of other programs. Accept packets from and to the device group of its interfaces. ${saveAdvice}`,
      commands: [rule(`iifgroup ${deviceGroup}`), rule(`oifgroup ${deviceGroup}${replies}`)],
    };
  }
  if (managesFirewall) {
    return {
      advice:
        manager === "firewalld" && ruleset.tool === "nft"
          ? "Shoal adds its interfaces to a zone unless they are in one already. Check firewall-cmd --get-active-zones and the daemon's log."
          : "Check the daemon's log, and move rules that drop these packets below the jump to SHOAL-FORWARD.",
      commands: [],
    };
  }
  const advice = `Shoal does not change the firewall, because "${settingName}" is false. Remove that setting, or allow outgoing connections with these commands, and each published port with a forwarding rule for its container port.`;
  if (manager === "ufw") {
    return { advice, commands: devices.map((device) => `ufw route allow in on ${device}`) };
  }
  if (manager === "firewalld") {
    const add = (device: string) => `firewall-cmd --zone=trusted --change-interface=${device}`;
    return { advice: `${advice} ${saveAdvice}`, commands: devices.map(add) };
  }
  const add = `${ruleset.tool} ${canAppend ? "-A" : "-I"} FORWARD`;
  return {
    advice: `${advice} ${saveAdvice}`,
    commands: devices.flatMap((device) => [
      `${add} -i ${device} -j ACCEPT`,
      `${add} -o ${device} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT`,
    ]),
  };
}

/**
 * Reports published ports that bypass the input rules. With "iptables": false, dockerd applies the
 * rules for incoming traffic to published ports. Shoal forwards connections to those ports instead,
 * so the rules do not apply.
 */
function bypassProblems(facts: ForwardingFacts): readonly Problem[] {
  const { interfaces, settingName, managesFirewall, rulesets, uplink } = facts;
  if (managesFirewall) return [];
  const incoming = { ...newTcpConnection, in: uplink ?? "", out: "" };
  const inputFilter = findFilters(rulesets, "input").find(
    ({ chain, ruleset }) => computeVerdict(ruleset, chain, incoming) !== "accepted",
  );
  // The empty name represents the interface of a network that is created later.
  const devices = ["", ...interfaces.slice(0, interfacesMax)];
  const isOpen = devices.some((device) =>
    passesByDefault(rulesets, publishedPortPacket(device, uplink)),
  );
  if (inputFilter === undefined || !isOpen) return [];
  return [
    {
      kind: "bypassed",
      certain: true,
      message: `${describeFilter(inputFilter)} does not protect published ports, although "${settingName}" is false.`,
      advice:
        "Connections from other hosts to published ports are forwarded, so rules for incoming traffic do not apply. Drop forwarded packets by default and allow each public port, or publish private ports on 127.0.0.1.",
      commands: detectFirewallManager(inputFilter) === "ufw" ? ["ufw default deny routed"] : [],
    },
  ];
}

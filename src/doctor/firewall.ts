/** Checks that the host's firewall passes the traffic of containers and of other nodes. */
import { uplinkPrefix } from "../overlay-net/plan.ts";
import { type Chain, type Packet, type Rule, type Ruleset, verdictOf } from "./ruleset.ts";
import { type Finding, type HostFacts, skipped } from "./types.ts";

type Facts = Pick<HostFacts, "firewall" | "network" | "settings">;
type Remedy = Required<Pick<Finding, "advice" | "commands">>;

/** A base chain with its ruleset. Every base chain of a hook must accept a packet. */
interface Filter {
  readonly ruleset: Ruleset;
  readonly chain: Chain;
}

const saveAdvice = "Add the rules to your saved firewall configuration, or a reboot removes them.";

export function firewallFindings(facts: Facts): readonly Finding[] {
  const rulesets = facts.firewall.filter((one) => "chains" in one);
  const unread = facts.firewall.filter((one) => "unavailable" in one);
  const filters = (hook: string) =>
    rulesets.flatMap((ruleset) =>
      ruleset.chains.filter((chain) => chain.hook === hook).map((chain) => ({ ruleset, chain })),
    );
  const orPassed = (found: readonly Finding[], check: string, message: string) =>
    found.length > 0 || unread.length > 0 ? found : [{ check, status: "ok", message } as const];
  return [
    ...unread.map((reason) => skipped("firewall", reason)),
    ...orPassed(
      filters("forward").flatMap((filter) => forwardFindings(filter, facts)),
      "firewall forward",
      "The firewall forwards the traffic of containers.",
    ),
    ...orPassed(
      filters("input").flatMap((filter) => inputFindings(filter, facts)),
      "firewall input",
      "The firewall does not block the swarm's ports for all sources.",
    ),
    ...rulesets.flatMap(dockerUserFindings),
  ];
}

function managerOf({ chain, ruleset }: Filter): "ufw" | "firewalld" | null {
  const targets = chain.rules.map(({ target }) => target ?? "");
  if (targets.some((name) => name.startsWith("ufw-"))) return "ufw";
  const isFirewalld =
    ruleset.table.endsWith(" firewalld") || targets.some((name) => name.endsWith("_ZONES"));
  return isFirewalld ? "firewalld" : null;
}

function nameOf(filter: Filter): string {
  const { chain, ruleset } = filter;
  const owner = ruleset.tool === "nft" ? `nftables table ${ruleset.table}` : ruleset.tool;
  return managerOf(filter) ?? `The ${chain.name} chain of ${owner}`;
}

/** Returns an outgoing connection of a container, and an incoming one to a published port. */
function containerPackets(pattern: string, uplink: string): readonly Packet[] {
  const device = pattern.replace("+", "-local");
  return [
    { in: device, out: uplink, protocol: "tcp", port: null, states: ["new"] },
    { in: uplink, out: device, protocol: "tcp", port: null, states: ["new", "dnat"] },
  ];
}

function forwardFindings(filter: Filter, { network }: Facts): readonly Finding[] {
  const verdicts = (pattern: string, chain = filter.chain) =>
    containerPackets(pattern, network.uplink ?? "").map((packet) =>
      verdictOf(filter.ruleset, chain, packet),
    );
  const devices = [`${uplinkPrefix}+`, ...network.namedDevices].filter((pattern) =>
    verdicts(pattern).some((verdict) => verdict !== "accepted"),
  );
  if (devices.length === 0) return [];
  const check = "firewall forward";
  const subject = `the traffic of containers (${devices.join(", ")})`;
  const isDropped = (chain: Chain) =>
    devices.some((pattern) => verdicts(pattern, chain).includes("dropped"));
  const acceptAll: Rule = { conditions: [], action: "accept" };
  const appended = { ...filter.chain, rules: [...filter.chain.rules, acceptAll] };
  // Appended rules leave the operator's own restrictions in effect, so they are preferred where they suffice.
  const remedy = forwardRemedy(filter, devices, !isDropped(appended));
  if (isDropped(filter.chain)) {
    return [{ check, status: "failed", message: `${nameOf(filter)} drops ${subject}.`, ...remedy }];
  }
  return [
    {
      check,
      status: "warning",
      message: `${nameOf(filter)} can drop some of ${subject}.`,
      advice:
        "The verdict depends on addresses, ports or other matches. Verify that containers can connect out and that published ports answer.",
    },
  ];
}

function forwardRemedy(filter: Filter, devices: readonly string[], canAppend: boolean): Remedy {
  const { chain, ruleset } = filter;
  const advice = "Allow forwarding from and to Shoal's interfaces.";
  const both = (command: (device: string, direction: "in" | "out") => string) =>
    devices.flatMap((device) => [command(device, "in"), command(device, "out")]);
  switch (managerOf(filter)) {
    case "ufw":
      return {
        advice: `${advice} Published ports are then reachable regardless of ufw's rules for incoming traffic.`,
        commands: both((device, direction) => `ufw route allow ${direction} on ${device}`),
      };
    case "firewalld":
      return {
        advice:
          "Add Shoal's interfaces to the trusted zone. Containers can then also reach all ports of the host.",
        commands: [
          ...devices.map((one) => `firewall-cmd --permanent --zone=trusted --add-interface=${one}`),
          "firewall-cmd --reload",
        ],
      };
    case null:
      return {
        advice: `${advice} ${saveAdvice}`,
        commands: both((device, [letter]) =>
          ruleset.tool === "nft"
            ? `nft '${canAppend ? "add" : "insert"} rule ${ruleset.table} ${chain.name} ${letter}ifname "${device.replace("+", "*")}" accept'`
            : `${ruleset.tool} ${canAppend ? "-A" : "-I"} FORWARD -${letter} ${device} -j ACCEPT`,
        ),
      };
  }
}

function inputFindings(filter: Filter, { network, settings }: Facts): readonly Finding[] {
  const { chain, ruleset } = filter;
  const ports = [
    { protocol: "tcp", port: settings.clusterPort },
    { protocol: "udp", port: settings.dataPathPort },
  ] as const;
  const closed = ports.filter((port) => {
    const packet = { ...port, in: network.uplink ?? "", out: "", states: ["new"] };
    return verdictOf(ruleset, chain, packet) === "dropped";
  });
  if (closed.length === 0) return [];
  const manager = managerOf(filter);
  const commands = closed.map(({ port, protocol }) => {
    if (manager === "ufw")
      return `ufw allow from NODE_SUBNET to any port ${port} proto ${protocol}`;
    if (manager === "firewalld") {
      return `firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=NODE_SUBNET port port=${port} protocol=${protocol} accept'`;
    }
    return ruleset.tool === "nft"
      ? `nft 'insert rule ${ruleset.table} ${chain.name} ip saddr NODE_SUBNET ${protocol} dport ${port} accept'`
      : `${ruleset.tool} -I INPUT -s NODE_SUBNET -p ${protocol} --dport ${port} -j ACCEPT`;
  });
  const names = closed.map(({ port, protocol }) => `${protocol} ${port}`).join(" and ");
  const advice =
    "If other nodes connect through this interface, open the ports to them only, because VXLAN is not authenticated. Replace NODE_SUBNET with their subnet.";
  return [
    {
      check: "firewall input",
      status: "warning",
      message: `${nameOf(filter)} blocks ${names} on ${network.uplink ?? "the host"}.`,
      advice: manager === null ? `${advice} ${saveAdvice}` : advice,
      commands: manager === "firewalld" ? [...commands, "firewall-cmd --reload"] : commands,
    },
  ];
}

function dockerUserFindings({ chains, tool }: Ruleset): readonly Finding[] {
  const rules = (chain: string) => chains.find(({ name }) => name === chain)?.rules ?? [];
  if (rules("DOCKER-USER").every(({ action }) => action === "return")) return [];
  const check = "firewall DOCKER-USER";
  const matching = `Rules must match the interfaces ${uplinkPrefix}+ and the published port (-m conntrack --ctorigdstport), because this chain does not see docker0 or the addresses and ports of containers.`;
  if (rules("FORWARD").some(({ target }) => target === "DOCKER-USER")) {
    const message =
      "Rules in DOCKER-USER that were written for dockerd may not match Shoal's traffic.";
    return [{ check, status: "warning", message, advice: matching }];
  }
  return [
    {
      check,
      status: "warning",
      message:
        "The rules in DOCKER-USER have no effect, because Shoal does not consult that chain.",
      advice: `Jump to the chain from FORWARD. ${matching} ${saveAdvice}`,
      commands: [`${tool} -I FORWARD -j DOCKER-USER`],
    },
  ];
}

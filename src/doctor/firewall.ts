/** Checks that the host's firewall allows traffic from containers and from other nodes. */
import {
  describeFilter,
  detectFirewallManager,
  type Filter,
  findFilters,
  forwardingProblems,
  saveAdvice,
} from "../overlay-net/firewall/forwarding-rules.ts";
import { computeVerdict, type Ruleset } from "../overlay-net/firewall/ruleset.ts";
import { type Finding, type HostFacts, skipped } from "./types.ts";

type Facts = Pick<HostFacts, "daemonPid" | "firewall" | "network" | "settings"> & {
  readonly mesh: Pick<HostFacts["mesh"], "isOn">;
};

/** The interfaces that are checked on a host where Shoal has not created any yet. */
const defaultInterfaces = ["docker0", "docker_gwbridge"];

export function firewallFindings(facts: Facts): readonly Finding[] {
  const rulesets = facts.firewall.filter((ruleset) => "chains" in ruleset);
  const unreadable = facts.firewall.filter((ruleset) => "unavailable" in ruleset);
  const findingsOrOk = (findings: readonly Finding[], check: string, message: string) =>
    findings.length > 0 || unreadable.length > 0
      ? findings
      : [{ check, status: "ok", message } as const];
  return [
    ...unreadable.map((reason) => skipped("firewall", reason)),
    ...findingsOrOk(
      forwardFindings(rulesets, facts),
      "firewall forward",
      facts.daemonPid === null && facts.settings.iptables
        ? "The firewall will forward the traffic of containers once the daemon has added its rules."
        : "The firewall forwards the traffic of containers.",
    ),
    ...findingsOrOk(
      findFilters(rulesets, "input").flatMap((filter) => inputFindings(filter, facts)),
      "firewall input",
      "The firewall does not block the swarm's ports for all sources.",
    ),
    ...rulesets.flatMap((ruleset) => dockerUserFindings(ruleset, facts)),
    ...ipForwardFindings(facts),
  ];
}

function forwardFindings(allRulesets: readonly Ruleset[], facts: Facts): readonly Finding[] {
  const { daemonPid, network, settings } = facts;
  const hasInterfaces = network.ownDevices.length > 0;
  // The daemon adds its rules to iptables and firewalld when it starts or creates its first interface.
  const addsRulesLater = settings.iptables && (daemonPid === null || !hasInterfaces);
  const rulesets = allRulesets.filter(
    ({ table, tool }) => !addsRulesLater || (tool === "nft" && !table.endsWith(" firewalld")),
  );
  return forwardingProblems({
    rulesets,
    interfaces: hasInterfaces ? network.ownDevices : defaultInterfaces,
    uplink: network.uplink,
    settingName: "iptables",
    managesFirewall: settings.iptables,
  }).map(({ certain, kind, ...details }) => ({
    check: kind === "dropped" ? "firewall forward" : "firewall published ports",
    status: kind === "dropped" && certain ? "failed" : "warning",
    ...details,
  }));
}

function inputFindings(filter: Filter, { mesh, network, settings }: Facts): readonly Finding[] {
  const { chain, ruleset } = filter;
  const ports = [
    { protocol: "tcp", port: settings.clusterPort },
    { protocol: "udp", port: mesh.isOn ? settings.clusterPort : settings.dataPathPort },
  ] as const;
  const blockedPorts = ports.filter((port) => {
    const packet = { ...port, in: network.uplink ?? "", out: "", states: ["new"] };
    return computeVerdict(ruleset, chain, packet) === "dropped";
  });
  if (blockedPorts.length === 0) return [];
  const manager = detectFirewallManager(filter);
  const commands = blockedPorts.map(({ port, protocol }) => {
    if (manager === "ufw")
      return `ufw allow from NODE_SUBNET to any port ${port} proto ${protocol}`;
    if (manager === "firewalld") {
      return `firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=NODE_SUBNET port port=${port} protocol=${protocol} accept'`;
    }
    return ruleset.tool === "nft"
      ? `nft 'insert rule ${ruleset.table} ${chain.name} ip saddr NODE_SUBNET ${protocol} dport ${port} accept'`
      : `${ruleset.tool} -I INPUT -s NODE_SUBNET -p ${protocol} --dport ${port} -j ACCEPT`;
  });
  const names = blockedPorts.map(({ port, protocol }) => `${protocol} ${port}`).join(" and ");
  const restriction = mesh.isOn ? "" : " only, because VXLAN is not authenticated";
  const advice = `If other nodes connect through this interface, open the ports to them${restriction}. Replace NODE_SUBNET with their subnet.`;
  return [
    {
      check: "firewall input",
      status: "warning",
      message: `${describeFilter(filter)} blocks ${names} on ${network.uplink ?? "the host"}.`,
      advice: manager === null ? `${advice} ${saveAdvice}` : advice,
      commands: manager === "firewalld" ? [...commands, "firewall-cmd --reload"] : commands,
    },
  ];
}

function dockerUserFindings({ chains, tool }: Ruleset, facts: Facts): readonly Finding[] {
  const chainRules = (chain: string) => chains.find(({ name }) => name === chain)?.rules ?? [];
  if (chainRules("DOCKER-USER").every(({ action }) => action === "return")) return [];
  if (chainRules("FORWARD").some(({ target }) => target === "DOCKER-USER")) return [];
  const { iptables } = facts.settings;
  if (iptables && facts.daemonPid === null) return [];
  return [
    {
      check: "firewall DOCKER-USER",
      status: "warning",
      message: "The rules in DOCKER-USER have no effect, because FORWARD does not jump to it.",
      advice: iptables
        ? "The daemon could not add the jump. docker info shows the reason."
        : `Remove the setting "iptables": false, or add the jump yourself. ${saveAdvice}`,
      commands: [`${tool} -I FORWARD -j DOCKER-USER`],
    },
  ];
}

function ipForwardFindings({ network, settings }: Facts): readonly Finding[] {
  const check = "IP forwarding";
  if (!network.forwardsIpv4 && !settings.ipForward) {
    return [
      {
        check,
        status: "failed",
        message: 'IPv4 forwarding is disabled, and "ip-forward" is false.',
        advice: "Remove the setting, or enable forwarding and save that in /etc/sysctl.d.",
        commands: ["sysctl -w net.ipv4.ip_forward=1"],
      },
    ];
  }
  if (network.hasIptables || !settings.iptables) return [];
  return [
    {
      check,
      status: "note",
      message: "iptables is not installed.",
      advice:
        "Containers work without it. Install it so that Shoal can provide DOCKER-USER and keep this host from routing for other machines.",
    },
  ];
}

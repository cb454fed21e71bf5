import { expect, test } from "vitest";
import { firewallFindings } from "./firewall.ts";
import { type NftListing, parseIptables, parseNft } from "./parse-rules.ts";
import type { Ruleset } from "./ruleset.ts";

/** Returns `CHECK STATUS` and the commands of each problem. */
function problemsOf(ruleset: Ruleset, namedDevices: readonly string[] = []): readonly string[] {
  return firewallFindings({
    firewall: [ruleset],
    network: { routes: [], nameServers: [], uplink: "eth0", uplinkMtu: 1500, namedDevices },
    settings: { clusterPort: 2377, dataPathPort: 4789, bridgeMtu: 1500, bridgePools: [] },
  })
    .filter(({ status }) => status !== "ok")
    .flatMap(({ check, commands = [], status }) => [`${check} ${status}`, ...commands]);
}

const iptables = (rules: string) => parseIptables("iptables", rules.replaceAll("; ", "\n"));
const remedy = (verb: string, device = "shoal+") => [
  "firewall forward failed",
  `iptables ${verb} FORWARD -i ${device} -j ACCEPT`,
  `iptables ${verb} FORWARD -o ${device} -j ACCEPT`,
];
const allowed = "-P FORWARD DROP; -A FORWARD -i shoal+ -j ACCEPT; -A FORWARD -o shoal+ -j ACCEPT";
const dockerUser = "-P FORWARD ACCEPT; -N DOCKER-USER; -A DOCKER-USER";
const ufw = "-P FORWARD DROP; -N ufw-user-forward; -A FORWARD -j ufw-user-forward";

test.each([
  ["-P FORWARD ACCEPT", []],
  ["-P FORWARD DROP", remedy("-A")],
  [allowed, []],
  ["-P FORWARD DROP; -A FORWARD -i shoal+ -j ACCEPT", remedy("-A")],
  [
    "-P FORWARD ACCEPT; -A FORWARD -j LOG; -A FORWARD -j REJECT; -A FORWARD -j ACCEPT",
    remedy("-I"),
  ],
  ["-P FORWARD DROP; -A FORWARD -i docker0 ! -o docker0 -j ACCEPT", remedy("-A")],
  ['-P FORWARD DROP; -A FORWARD ! -i wg0 -m comment --comment "not -j DROP" -j ACCEPT', []],
  [
    "-P FORWARD DROP; -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    remedy("-A"),
  ],
  ["-P FORWARD DROP; -A FORWARD -s 192.0.2.0/24 -j ACCEPT", ["firewall forward warning"]],
  [
    ufw,
    ["firewall forward failed", "ufw route allow in on shoal+", "ufw route allow out on shoal+"],
  ],
  [`${ufw}; -A ufw-user-forward -i shoal+ -j ACCEPT; -A ufw-user-forward -o shoal+ -j ACCEPT`, []],
  [`${dockerUser} -j RETURN`, []],
  [
    `${dockerUser} -i eth0 -j DROP`,
    ["firewall DOCKER-USER warning", "iptables -I FORWARD -j DOCKER-USER"],
  ],
  [`${dockerUser} -o docker0 -j DROP; -A FORWARD -j DOCKER-USER`, ["firewall DOCKER-USER warning"]],
  [
    "-P INPUT DROP; -A INPUT -s 192.0.2.0/24 -p tcp -m multiport --dports 22,2376:2377 -j ACCEPT",
    ["firewall input warning", "iptables -I INPUT -s NODE_SUBNET -p udp --dport 4789 -j ACCEPT"],
  ],
])("judges the iptables rules %s", (rules, expected) => {
  expect(problemsOf(iptables(rules))).toEqual(expected);
});

test("requires rules for an interface that a user named", () => {
  expect(problemsOf(iptables(allowed), ["br-web"])).toEqual(remedy("-A", "br-web"));
});

const accept = { accept: null };
const match = (left: object, right: unknown) => ({ match: { op: "==", left, right } });
const fromShoal = match({ meta: { key: "iifname" } }, "shoal*");
const published = [match({ ct: { key: "status" } }, "dnat"), accept];
const byState = (state: string) => [
  { vmap: { key: { ct: { key: "state" } }, data: { set: [[state, accept]] } } },
];
const toPort = (protocol: string, ports: unknown) => [
  match({ payload: { protocol, field: "dport" } }, ports),
  accept,
];

test.each([
  ["filter", "forward", [byState("new")], []],
  [
    "filter",
    "forward",
    [byState("established")],
    [
      "firewall forward failed",
      `nft 'add rule inet filter base iifname "shoal*" accept'`,
      `nft 'add rule inet filter base oifname "shoal*" accept'`,
    ],
  ],
  [
    "firewalld",
    "forward",
    [published],
    [
      "firewall forward failed",
      "firewall-cmd --permanent --zone=trusted --add-interface=shoal+",
      "firewall-cmd --reload",
    ],
  ],
  ["firewalld", "forward", [published, [fromShoal, accept]], []],
  [
    "filter",
    "input",
    [toPort("tcp", { set: [22, { range: [2000, 5000] }] })],
    [
      "firewall input warning",
      "nft 'insert rule inet filter base ip saddr NODE_SUBNET udp dport 4789 accept'",
    ],
  ],
  ["filter", "input", [toPort("tcp", 2377), toPort("udp", "@ports")], []],
])("judges the nftables table %s at the %s hook (%#)", (table, hook, rules, expected) => {
  const nftables = [
    { chain: { family: "inet", table, name: "base", hook, policy: "drop" } },
    ...rules.map((expr) => ({ rule: { chain: "base", expr } })),
  ];
  expect(problemsOf(parseNft(`inet ${table}`, { nftables } as NftListing))).toEqual(expected);
});

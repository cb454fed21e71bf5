import { expect, test } from "vitest";
import { type NftListing, parseIptables, parseNft } from "../overlay-net/firewall/parse-rules.ts";
import type { Ruleset } from "../overlay-net/firewall/ruleset.ts";
import { firewallFindings } from "./firewall.ts";

/** Returns `CHECK STATUS` and the commands of each problem. */
function summarizeProblems(
  ruleset: Ruleset,
  iptables = true,
  daemonPid: number | null = 1,
  isOn = false,
) {
  return firewallFindings({
    daemonPid,
    firewall: [ruleset],
    mesh: { isOn },
    network: {
      routes: [],
      nameServers: [],
      uplink: "eth0",
      uplinkMtu: 1500,
      namedDevices: [],
      ownDevices: ["docker0"],
      forwardsIpv4: true,
      hasIptables: true,
    },
    settings: {
      clusterPort: 2377,
      dataPathPort: 4789,
      bridgeMtu: 1500,
      bridgePools: [],
      iptables,
      ipForward: true,
    },
  })
    .filter(({ status }) => status !== "ok")
    .flatMap(({ check, commands = [], status }) => [`${check} ${status}`, ...commands]);
}

const iptables = (rules: string) => parseIptables("iptables", rules.replaceAll("; ", "\n"));
const remedy = (verb: string) => [
  "firewall forward failed",
  `iptables ${verb} FORWARD -i docker0 -j ACCEPT`,
  `iptables ${verb} FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT`,
];
const dockerUser = "-P FORWARD ACCEPT; -N DOCKER-USER; -A DOCKER-USER -i eth0 -j DROP";
const ufw = "-N ufw-user-forward; -A FORWARD -j ufw-user-forward";
const ufwInput =
  "-P INPUT DROP; -N ufw-user-input; -A INPUT -j ufw-user-input; -A ufw-user-input -s 192.0.2.0/24 -j ACCEPT";
const outgoing = "-A ufw-user-forward -i docker0 -j ACCEPT";

test.each([
  ["-P FORWARD ACCEPT", []],
  ["-P FORWARD DROP", remedy("-A")],
  ["-P FORWARD DROP; -A FORWARD -i docker+ -j ACCEPT", []],
  [
    "-P FORWARD ACCEPT; -A FORWARD -j LOG; -A FORWARD -j REJECT; -A FORWARD -j ACCEPT",
    remedy("-I"),
  ],
  ["-P FORWARD DROP; -A FORWARD -i virbr0 ! -o virbr0 -j ACCEPT", remedy("-A")],
  ['-P FORWARD DROP; -A FORWARD ! -i wg0 -m comment --comment "not -j DROP" -j ACCEPT', []],
  [
    "-P FORWARD DROP; -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    remedy("-A"),
  ],
  ["-P FORWARD DROP; -A FORWARD -s 192.0.2.0/24 -j ACCEPT", ["firewall forward warning"]],
  [`-P FORWARD DROP; ${ufw}`, ["firewall forward failed", "ufw route allow in on docker0"]],
  [`-P FORWARD DROP; ${ufw}; ${outgoing}; ${ufwInput}`, []],
  [
    `-P FORWARD ACCEPT; ${ufw}; -A FORWARD -d 192.0.2.1 -i eth0 -j DROP; ${ufwInput}`,
    ["firewall published ports warning", "ufw default deny routed"],
  ],
  [dockerUser, ["firewall DOCKER-USER warning", "iptables -I FORWARD -j DOCKER-USER"]],
  [`${dockerUser}; -A FORWARD -j DOCKER-USER`, []],
  [
    "-P INPUT DROP; -A INPUT -s 192.0.2.0/24 -p tcp -m multiport --dports 22,2376:2377 -j ACCEPT",
    [
      "firewall published ports warning",
      "firewall input warning",
      "iptables -I INPUT -s NODE_SUBNET -p udp --dport 4789 -j ACCEPT",
    ],
  ],
])('evaluates the rules %s with "iptables": false', (rules, expected) => {
  expect(summarizeProblems(iptables(rules), false)).toEqual(expected);
});

const ownRules =
  "-A FORWARD -j DOCKER-USER; -A FORWARD -i docker0 -j ACCEPT; -A FORWARD -o docker0 -j ACCEPT";

test.each([
  ["-P FORWARD DROP", null, []],
  [dockerUser, null, []],
  ["-P FORWARD DROP", 1, ["firewall forward failed"]],
  [`${dockerUser}; ${ownRules}; -A FORWARD -j REJECT`, 1, []],
])("evaluates the rules %s that the daemon with PID %s manages", (rules, pid, expected) => {
  expect(summarizeProblems(iptables(rules), true, pid)).toEqual(expected);
});

const accept = { accept: null };
const match = (left: object, right: unknown) => ({ match: { op: "==", left, right } });
const fromShoal = match({ meta: { key: "iifgroup" } }, 0x73686f61);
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
      `nft 'add rule inet filter base iifgroup 1936224097 accept'`,
      `nft 'add rule inet filter base oifgroup 1936224097 accept'`,
    ],
  ],
  ["firewalld", "forward", [published], ["firewall forward failed"]],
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
])("evaluates the nftables table %s at the %s hook (%#)", (table, hook, rules, expected) => {
  const nftables = [
    { chain: { family: "inet", table, name: "base", hook, policy: "drop" } },
    ...rules.map((expr) => ({ rule: { chain: "base", expr } })),
  ];
  expect(summarizeProblems(parseNft(`inet ${table}`, { nftables } as NftListing))).toEqual(
    expected,
  );
});

test("with the mesh, the host needs WireGuard's port instead of VXLAN's", () => {
  const ruleset = iptables("-P INPUT DROP; -A INPUT -p tcp --dport 2377 -j ACCEPT");
  expect(summarizeProblems(ruleset, true, 1, true)).toEqual([
    "firewall input warning",
    "iptables -I INPUT -s NODE_SUBNET -p udp --dport 2377 -j ACCEPT",
  ]);
});

import { expect, test } from "vitest";
import { fullCgroupSupport } from "../model/cgroup-support.ts";
import { parseIptables } from "../overlay-net/firewall/parse-rules.ts";
import { diagnoseHost } from "./diagnose.ts";
import type {
  HostFacts,
  KernelFacts,
  MeshFacts,
  NetworkFacts,
  SocketFacts,
  StorageFacts,
} from "./types.ts";

const modules =
  "overlay veth bridge vxlan br_netfilter nf_tables nft_ct nft_nat nft_fib_ipv4 nft_masq nft_numgen nft_reject_inet esp4 wireguard".split(
    " ",
  );
const installedWithout = (absent: string) =>
  modules
    .filter((name) => name !== absent)
    .map((name) => `kernel/net/${name}.ko.xz:\n`)
    .join("");

const kernel = (change: Partial<KernelFacts>) => ({
  kernel: {
    release: "6.1.0-18-amd64",
    loaded: [],
    config: null,
    builtIn: "",
    installed: installedWithout(""),
    ...change,
  },
});
const storage = (change: Partial<StorageFacts>) => ({
  storage: {
    dataRoot: "/data",
    type: "ext4",
    readOnly: false,
    xfsFileTypes: null,
    freeBytes: 2 ** 35,
    freeInodes: 1e6,
    ...change,
  },
});
const sockets = (change: Partial<SocketFacts>) => ({
  sockets: { cluster: null, dataPath: null, api: [], docker: null, ...change },
});
const network = (change: Partial<NetworkFacts>) => ({
  network: {
    routes: [],
    nameServers: [],
    uplink: "eth0",
    uplinkMtu: 1500,
    namedDevices: [],
    ownDevices: [],
    forwardsIpv4: false,
    hasIptables: true,
    ...change,
  },
});
const mesh = (change: Partial<MeshFacts>) => ({
  mesh: {
    isOn: false,
    hasInterface: false,
    hasWireGuardGo: false,
    hasTunDevice: true,
    addresses: [{ address: "192.168.1.2", device: "eth0" }],
    advertised: ["192.168.1.2"],
    ...change,
  },
});
/** Each route is `DEVICE CIDR`. */
const routed = (routes: readonly string[], ...nameServers: string[]) =>
  network({
    nameServers,
    routes: ["eth0 0.0.0.0/0", ...routes].map((route) => {
      const [device = "", destination = ""] = route.split(" ");
      return { device, destination };
    }),
  });
const heldBy = (name: string) => ({ owner: { pid: 7, name } });
const apiHeldBy = (name: string) =>
  sockets({ api: [{ address: "/run/shoal/shoal.sock", listener: heldBy(name) }] });

const healthy: HostFacts = {
  isRoot: true,
  daemonPid: null,
  isDaemonResponsive: null,
  daemonWarnings: [],
  inSwarm: false,
  inDockerSwarm: false,
  configuration: { error: null },
  settings: {
    clusterPort: 2377,
    dataPathPort: 4789,
    bridgeMtu: 1500,
    iptables: true,
    ipForward: true,
    bridgePools: [{ base: "172.16.0.0/12", size: 16 }],
  },
  cgroups: fullCgroupSupport,
  firewall: [],
  clock: { synchronized: true },
  programs: {
    rsync: "rsync version 3.2.7",
    restic: "restic 0.14.0",
    haproxy: "HAProxy version 2.6.12",
    iptables: "iptables v1.8.9",
    mount: "util-linux 2.38",
  },
  userNamespaces: { problem: null, mapsTmpfs: true },
  osRelease: "ID=debian\nVERSION_ID=12",
  ...kernel({}),
  ...storage({}),
  ...mesh({}),
  ...sockets({}),
  ...routed(["eth0 192.168.1.0/24"], "192.168.1.1"),
};
const noCgroups = {
  memory: false,
  swap: false,
  cpuShares: false,
  cpuQuota: false,
  cpuset: false,
  pids: false,
};

function problemsOf(change: Partial<HostFacts>) {
  return diagnoseHost({ ...healthy, ...change }).filter(({ status }) => status !== "ok");
}

test.each<[string, Partial<HostFacts>]>([
  ["a healthy host", {}],
  ["Linux 5.12", kernel({ release: "5.12.0" })],
  [
    "a feature that is built in",
    kernel({ installed: installedWithout("veth"), config: "CONFIG_VETH=y\n" }),
  ],
  ["XFS with file types", storage({ type: "xfs", xfsFileTypes: true })],
  ["Btrfs, which has no inode count", storage({ type: "btrfs", freeInodes: null })],
  [
    "the daemon's own ports",
    {
      daemonPid: 7,
      inSwarm: true,
      ...sockets({ cluster: heldBy("node"), dataPath: { owner: null }, docker: "shoal" }),
    },
  ],
  ["socket activation", apiHeldBy("systemd")],
  ["a name server that has its own route", routed(["eth0 172.20.0.0/24"], "172.20.0.2")],
  [
    "a swarm with a distant pool",
    { inSwarm: true, ...routed(["eth0 10.0.5.0/24", "shoal001000 10.192.0.0/24"], "10.0.0.2") },
  ],
])("reports nothing for %s", (_, change) => {
  expect(problemsOf(change)).toEqual([]);
});

test.each<[string, string, string, Partial<HostFacts>]>([
  ["configuration", "failed", "unknown key", { configuration: { error: "unknown key" } }],
  ["kernel", "failed", "5.12", kernel({ release: "5.10.0-28-amd64" })],
  [
    "kernel vxlan",
    "failed",
    "CONFIG_VXLAN",
    kernel({ installed: installedWithout("vxlan"), config: "CONFIG_VXLAN=m\n" }),
  ],
  [
    "kernel vxlan",
    "skipped",
    "not readable",
    kernel({ installed: installedWithout("vxlan"), builtIn: null }),
  ],
  ["kernel nft_numgen", "failed", "load", kernel({ installed: installedWithout("nft_numgen") })],
  [
    "kernel nft_reject_inet",
    "note",
    "policy",
    kernel({ installed: installedWithout("nft_reject_inet") }),
  ],
  [
    "kernel nf_tables bridge",
    "note",
    "policy",
    kernel({ config: "# CONFIG_NF_TABLES_BRIDGE is not set\n" }),
  ],
  ["kernel esp4", "note", "encrypted", kernel({ installed: installedWithout("esp4") })],
  [
    "cgroups",
    "warning",
    "cgroup_enable=memory",
    { cgroups: { ...fullCgroupSupport, memory: false } },
  ],
  ["cgroups", "failed", "Mount cgroup2", { cgroups: noCgroups }],
  ["data root", "failed", "overlayfs", storage({ type: "nfs4" })],
  ["daemon", "failed", "kill -KILL 7", { daemonPid: 7, isDaemonResponsive: false }],
  ["data root", "failed", "mount it read-write", storage({ readOnly: true })],
  ["data root", "failed", "ftype=0", storage({ type: "xfs", xfsFileTypes: false })],
  ["data root", "skipped", "xfs_info", storage({ type: "xfs" })],
  ["data root", "warning", "reboot", storage({ type: "tmpfs" })],
  ["free space", "warning", "2.0 GiB", storage({ freeBytes: 2 ** 31 })],
  ["free space", "failed", "0.5 GiB", storage({ freeBytes: 2 ** 29 })],
  ["free space", "failed", "12 free inodes", storage({ freeInodes: 12 })],
  ["firewall", "skipped", "root", { firewall: [{ unavailable: "It requires root." }] }],
  ["tcp 2377", "failed", "Give Shoal another port", sockets({ cluster: heldBy("dockerd") })],
  ["tcp 2377", "skipped", "root", { isRoot: false, ...sockets({ cluster: { owner: null } }) }],
  ["udp 4789", "failed", "--data-path-port", sockets({ dataPath: { owner: null } })],
  [
    "udp 4789",
    "failed",
    "socat (PID 7)",
    { inSwarm: true, ...sockets({ dataPath: heldBy("socat") }) },
  ],
  ["/run/shoal/shoal.sock", "failed", "dockerd (PID 7)", apiHeldBy("dockerd")],
  ["docker.sock", "warning", "DOCKER_HOST", sockets({ docker: heldBy("dockerd") })],
  ["clock", "warning", "NTP", { clock: { synchronized: false } }],
  ["mtu", "warning", '"mtu": 1450', network({ uplinkMtu: 1450 })],
  [
    "swarm address pool",
    "warning",
    "init --default-addr-pool 10.192.0.0/16",
    routed(["eth0 10.0.5.0/24"], "10.0.0.2"),
  ],
  [
    "swarm address pool",
    "warning",
    "--default-addr-pool 172.16.0.0/16",
    routed(["tun0 10.0.0.0/8"]),
  ],
  ["bridge address pools", "failed", "default-address-pools", routed(["tun0 172.16.0.0/12"])],
])("reports %s as %s and mentions %s", (check, status, text, change) => {
  const problems = problemsOf(change);
  expect(problems).toMatchObject([{ check, status }]);
  expect(problems.flatMap((one) => [one.message, one.advice, one.commands]).join(" ")).toContain(
    text,
  );
});

test("points to the import beside a Docker swarm, and advises no other way to a swarm", () => {
  const findings = diagnoseHost({
    ...healthy,
    inDockerSwarm: true,
    ...routed(["eth0 10.0.5.0/24"]),
  });
  expect(findings.filter(({ status }) => status !== "ok")).toMatchObject([
    { check: "docker swarm", status: "note", commands: ["shoal import docker check"] },
  ]);
});

test("names the import's options if its ports are taken", () => {
  const taken = sockets({ cluster: heldBy("dockerd"), dataPath: { owner: null } });
  expect(problemsOf({ inDockerSwarm: true, ...taken }).slice(-2)).toMatchObject([
    { advice: "Give Shoal another port with `shoal import docker prepare --listen-addr :PORT`." },
    { advice: "Choose another port with `shoal import docker prepare --data-path-port PORT`." },
  ]);
});

test("fails if a Shoal network overlaps the address of a name server", () => {
  const routes = routed(["eth0 10.0.5.0/24", "shoal001000 10.0.0.0/24"], "10.0.0.2");
  expect(problemsOf({ inSwarm: true, ...routes })[0]).toMatchObject({
    check: "name servers",
    status: "failed",
    message: "The host routes 10.0.0.2 into Shoal's network 10.0.0.0/24.",
  });
});

const onEth1 = (address: string) => mesh({ addresses: [{ address, device: "eth1" }] });
const filtered = (rules: string) => ({
  ...onEth1("203.0.113.5"),
  firewall: [parseIptables("iptables", rules.replaceAll("; ", "\n"))],
});
const vxlanRule = "-p udp -m udp --dport 4789";
const ufwRules = [
  "-P INPUT DROP; -N ufw-not-local; -A INPUT -i lo -j ACCEPT; -A INPUT -j ufw-not-local",
  "-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN; -A ufw-not-local -j DROP",
].join("; ");

test.each<[string, Partial<HostFacts>, boolean]>([
  ["a private address", {}, false],
  ["a carrier's address", onEth1("100.64.0.5"), false],
  ["a public address that is not advertised", onEth1("203.0.113.5"), true],
  ["one-to-one NAT", mesh({ advertised: ["203.0.113.5"] }), true],
  ["the mesh", mesh({ advertised: ["203.0.113.5"], isOn: true, hasInterface: true }), false],
  ["no swarm", { ...onEth1("203.0.113.5"), inSwarm: false }, false],
  ["a bridge network", { ...onEth1("203.0.113.5"), ...network({ ownDevices: ["eth1"] }) }, false],
  [
    "ufw for the nodes",
    filtered(`${ufwRules}; -A INPUT -s 10.0.0.0/8 ${vxlanRule} -j ACCEPT`),
    false,
  ],
  ["ufw for all sources", filtered(`${ufwRules}; -A INPUT ${vxlanRule} -j ACCEPT`), true],
  [
    "a rule against others",
    filtered(`-P INPUT ACCEPT; -A INPUT ! -s 10.0.0.0/8 ${vxlanRule} -j DROP`),
    false,
  ],
  ["a rule against one host", filtered("-P INPUT ACCEPT; -A INPUT -s 192.0.2.9/32 -j DROP"), true],
  ["a rule for another interface", filtered("-P INPUT ACCEPT; -A INPUT -i eth0 -j DROP"), true],
])("the exposure of VXLAN with %s", (_, change, isExposed) => {
  const warning = {
    status: "warning",
    message: "UDP 4789 is open on the public address 203.0.113.5, and the mesh is off.",
    commands: ["shoal swarm update --mesh on"],
  };
  const problems = problemsOf({ inSwarm: true, ...change });
  expect(problems.filter(({ check }) => check === "VXLAN exposure")).toMatchObject(
    isExposed ? [warning] : [],
  );
});

test("a node of a swarm with the mesh fails without the mesh's interface", () => {
  expect(problemsOf({ inSwarm: true, ...mesh({ isOn: true }) })).toContainEqual(
    expect.objectContaining({ check: "mesh", status: "failed", commands: ["shoal info"] }),
  );
});

test.each<[Partial<MeshFacts>, string[]]>([
  [{ hasWireGuardGo: true }, []],
  [{}, ["provide wireguard-go."]],
  [{ hasWireGuardGo: true, hasTunDevice: false }, ["provide /dev/net/tun."]],
])("a kernel without WireGuard gets at most a note: %j", (change, advice) => {
  const facts = { ...kernel({ installed: installedWithout("wireguard") }), ...mesh(change) };
  expect(problemsOf(facts)).toMatchObject(
    advice.map((text) => ({ status: "note", advice: expect.stringContaining(text) })),
  );
});

/**
 * Verifies that containers and published ports work with the host's firewall, and that a node does
 * not route traffic for other hosts. Uses one node with real iptables and nft, two hosts on its
 * bridge, and one behind a second interface.
 */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { must, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

const repairMsMax = 5_000;
const web = ["busybox", "httpd", "-f", "-h", "/etc"];

let node: LoneNode;
let client: LoneNode;
let neighbor: LoneNode;
let remote: LoneNode;

const sh = (script: string, on = node) => on.inside("sh", "-ec", script);
const succeeds = async (script: string, on: LoneNode) =>
  (await on.tryInside("sh", "-c", script)).code === 0;
const answers = (port: number, host = node.address) =>
  succeeds(`timeout 1 busybox wget -Y off -qO- http://${host}:${port}/hosts`, client);
const pings = (address: string) => succeeds(`busybox ping -c1 -W1 ${address}`, client);
const routes = () => pings("10.198.0.2");
const connectsOut = async (container = "web", address = client.address) =>
  (await node.dockerRun("exec", container, "ping", "-c1", "-W1", address)).code === 0;
const eventually = (what: string, check: () => Promise<boolean>) =>
  until(what, async () => ((await check()) ? true : null), repairMsMax);
const info = () => node.get<{ IPv4Forwarding: boolean; Warnings: string[] | null }>("/info");
const warnings = async () => ((await info()).Warnings ?? []).join("\n");
const warns = (text: string) =>
  eventually(`the warning "${text}"`, async () => (await warnings()).includes(text));
const programsRun = () => readFile(join(node.folder, "programs.log"), "utf8");

async function restart(...flags: string[]): Promise<void> {
  await node.stop();
  await node.start(...flags);
}

/** Makes the daemon log each call of a firewall program. */
async function logPrograms(): Promise<void> {
  const bin = join(node.folder, "bin");
  const script = (path: string, text: string) =>
    writeFile(path, `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  await mkdir(bin);
  for (const name of ["iptables", "iptables-restore", "ip6tables", "ip6tables-restore", "nft"]) {
    const path = await must("sh", ["-c", `command -v ${name}`]);
    await script(join(bin, name), `echo ${name} >>${node.folder}/programs.log; exec ${path} "$@"`);
  }
  await script(join(bin, "shoald"), `PATH=${bin}:$PATH exec ${node.program} "$@"`);
  node.program = join(bin, "shoald");
}

beforeAll(async () => {
  node = await LoneNode.create("firewall");
  client = await LoneNode.create("client", 2, node);
  neighbor = await LoneNode.create("neighbor", 3, node);
  remote = await LoneNode.create("remote", 4, node);
  await sh(`echo 0 >/proc/sys/net/ipv4/ip_forward
    ip link set p4 nomaster; ip address add 10.198.0.1/24 dev p4
    ip address add fd99::1/64 dev lone0 nodad`);
  await sh("ip route add default via 10.199.0.1; ip address add fd99::2/64 dev eth0 nodad", client);
  await sh(
    "ip address flush dev eth0; ip address add 10.198.0.2/24 dev eth0; ip route add default via 10.198.0.1",
    remote,
  );
  await logPrograms();
  await node.start();
  await node.loadBusybox();
  await node.init();
  await node.docker("run", "-d", "--name", "web", "-p", "8080:80", ...web);
  const service = ["--detach", "--no-resolve-image", "--name", "mesh", "-p", "8081:80"];
  await node.docker("service", "create", ...service, ...web);
  await node.converged("mesh", 1);
  await until("the routing mesh", async () => ((await answers(8081)) ? true : null));
});
afterAll(async () => {
  await Promise.all([client, neighbor, remote, node].map((one) => one?.destroy()));
});

const works = async () => (await answers(8080)) && (await answers(8081)) && (await connectsOut());

test("drops routed traffic by policy, except traffic of containers or of another bridge", async () => {
  expect(await sh("iptables -S FORWARD")).toMatch(
    /^-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n-A FORWARD -j SHOAL-FORWARD\n/,
  );
  expect(await works()).toBe(true);
  expect(await pings(neighbor.address)).toBe(true);
  expect(await routes()).toBe(false);
  await sh("iptables -A FORWARD -i p4 -j ACCEPT; iptables -A FORWARD -o p4 -j ACCEPT");
  expect(await routes()).toBe(true);
  await sh("iptables -D FORWARD -i p4 -j ACCEPT; iptables -D FORWARD -o p4 -j ACCEPT");
  expect(await warnings()).not.toMatch(/firewall|forward/i);
});

test("rules in DOCKER-USER apply to published ports and survive a restart", async () => {
  await sh("iptables -I DOCKER-USER -i lone0 -p tcp -j REJECT --reject-with tcp-reset");
  await restart();
  expect([await answers(8080), await answers(8081)]).toEqual([false, false]);
  expect(await connectsOut()).toBe(true);
  expect(await warnings()).not.toMatch(/firewall|drops/i);
  await sh("iptables -F DOCKER-USER");
});

test("the first packet of a new IPv4 and IPv6 network passes", async () => {
  await node.docker("network", "create", "--ipv6", "--subnet", "fd98::/64", "dual");
  const pingBoth = `ping -c1 -W1 ${client.address} && ping -c1 -W3 fd99::2`;
  await node.docker("run", "--rm", "--network", "dual", "busybox", "sh", "-c", pingBoth);
  await node.docker("run", "-d", "--network", "dual", "-p", "8082:80", ...web);
  expect(await sh("ip6tables -S FORWARD")).toContain("-P FORWARD DROP");
  // The host must continue to accept router advertisements.
  expect(await sh("cat /proc/sys/net/ipv6/conf/lone0/accept_ra")).toBe("2");
  await eventually("the port to answer over IPv6", () => answers(8082, "[fd99::1]"));
});

test.each([
  ["nft flush ruleset", "changed Shoal's nftables table"],
  ["nft flush table ip shoal", "changed Shoal's nftables table"],
  ["iptables -F", "restored Shoal's iptables rules"],
  ["echo 0 >/proc/sys/net/ipv4/ip_forward", "enabled IPv4 forwarding again"],
  ["iptables-legacy -P FORWARD DROP", ""],
  ["iptables-legacy -F", '"tool":"iptables-legacy","msg":"restored'],
])("repairs and logs `%s`", async (command, message) => {
  const logged = node.output.length;
  await sh(command);
  await eventually("containers to be reachable", works);
  expect(node.output.slice(logged)).toContain(message);
  expect(await sh("iptables -S FORWARD")).toContain("-P FORWARD DROP");
});

test("loading a saved ruleset keeps current ports and does not revive removed ones", async () => {
  const file = join(node.folder, "saved.nft");
  await node.docker("run", "-d", "--name", "old", "-p", "8084:80", ...web);
  await sh(`{ echo flush ruleset; nft list ruleset; } >${file}`);
  await node.docker("rm", "-f", "old");
  // The new container takes over the address of the removed one.
  await node.docker("run", "-d", "-p", "8085:80", ...web);
  await node.inside("nft", "-f", file);
  await eventually("the current port to answer", () => answers(8085));
  expect([await answers(8084), await works()]).toEqual([false, true]);
  expect(await warnings()).not.toMatch(/firewall/);
});

test("warns of a native nftables chain, and the remedy works", async () => {
  await sh(
    "nft 'table inet host { chain routed { type filter hook forward priority 0; policy drop; }; }'",
  );
  await warns("The routed chain of nftables table inet host drops the traffic of containers");
  await sh((await warnings()).match(/nft '.*'/g)?.join("\n") ?? "false");
  expect(await works()).toBe(true);
  await eventually("the warning to end", async () => !(await warnings()).includes("inet host"));
});

test("starting a container on an existing network runs no firewall program", async () => {
  // The daemon verifies its own changes once, so the first attempt can overlap with that.
  await until("a start without programs", async () => {
    const before = await programsRun();
    await node.docker("run", "--rm", "-p", "8083:80", "busybox", "sleep", "1.2");
    return (await programsRun()) === before ? true : null;
  });
});

describe("settings", () => {
  const reset = `nft delete table inet host 2>/dev/null || true
    for tool in iptables iptables-legacy; do $tool -P FORWARD ACCEPT; $tool -P INPUT ACCEPT; done`;

  test("--iptables=false removes Shoal's chains and warns that input rules do not protect ports", async () => {
    await node.stop();
    await sh(`${reset}; iptables -A INPUT -p tcp --dport 8080 -j DROP`);
    await node.start("--iptables=false");
    expect(await sh("iptables -S; iptables-legacy -S")).not.toContain("SHOAL");
    expect(await works()).toBe(true);
    await warns('does not protect published ports, although "iptables" is false');
    await warns("no firewall rule stops this host from routing");
    await sh("iptables -P FORWARD DROP");
    await warns('because "iptables" is false');
    expect(await answers(8080)).toBe(false);
  });

  test.each([
    ["a host that already forwards", 1, []],
    ["--ip-forward-no-drop", 0, ["--ip-forward-no-drop"]],
  ])("%s keeps its FORWARD policy", async (_, forwarding, flags) => {
    await node.stop();
    await sh(`${reset}; rm ${node.execRoot}/firewall.json -f; iptables -F; iptables -X
      echo ${forwarding} >/proc/sys/net/ipv4/ip_forward`);
    await node.start(...flags);
    expect(await sh("iptables -S FORWARD")).toContain("-P FORWARD ACCEPT");
    expect(await routes()).toBe(true);
  });

  test("--ip-forward=false leaves forwarding off, and docker info reports it", async () => {
    await node.stop();
    await sh("echo 0 >/proc/sys/net/ipv4/ip_forward");
    await node.start("--ip-forward=false");
    await node.docker("network", "create", "unrouted");
    await node.docker("run", "--rm", "--network", "unrouted", "busybox", "true");
    expect((await info()).IPv4Forwarding).toBe(false);
    expect(await warnings()).toContain("WARNING: IPv4 forwarding is disabled");
    await sh("echo 1 >/proc/sys/net/ipv4/ip_forward");
    expect((await info()).IPv4Forwarding).toBe(true);
  });

  test("a host without iptables runs containers, with a warning that it routes traffic", async () => {
    await node.stop();
    await sh(`echo 0 >/proc/sys/net/ipv4/ip_forward; rm ${node.execRoot}/firewall.json -f
      nft delete table ip filter; nft delete table ip6 filter
      rm ${node.folder}/bin/ip*; mount -t tmpfs none /usr/sbin`);
    await node.start();
    expect(await works()).toBe(true);
    await warns("Install iptables");
  });
});

/** Verifies that containers work on the operator's bridges, and that Shoal leaves those as they are. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
/** Another machine on the node's bridge `lone0`. */
let guest: LoneNode;
let original: string;

const flags = ["--bridge=lone0", "--fixed-cidr=10.199.0.64/26"];
/** A host behind another interface of the node. */
const remote = "10.198.0.2";
const sh = (script: string, on = node) => on.inside("sh", "-ec", script);
const serve = (directory: string) =>
  `mkdir -p ${directory}/cgi-bin; cd ${directory}; printf '#!/bin/sh\\necho; echo $REMOTE_ADDR\\n' >cgi-bin/ip; chmod +x cgi-bin/ip; busybox httpd -p 0.0.0.0:80`;
/** Returns a command that prints the client address that the server at `target` sees. */
const ask = (target: string) =>
  `busybox timeout 1 busybox wget -Y off -qO- http://${target}/cgi-bin/ip || echo unreachable`;
const exec = (name: string, script: string) =>
  node.docker("exec", name, "busybox", "sh", "-c", script);
const start = (name: string, ...options: string[]) =>
  node.docker(
    "run",
    "-d",
    "--name",
    name,
    ...options,
    "busybox",
    "sh",
    "-c",
    `${serve("/www")} -f`,
  );
const createOn = (bridge: string, ...options: string[]) =>
  node.docker(
    "network",
    "create",
    `-ocom.docker.network.bridge.name=${bridge}`,
    ...options,
    bridge,
  );
const describeBridges = () =>
  sh(`for name in lone0 p64 empty0; do
    ip -o link show $name | grep -oE '^[0-9]+|[<,]UP|(mtu|master|group|ether|alias) [^ ]+'
    ip -o address show $name scope global; done`);

beforeAll(async () => {
  node = await LoneNode.create("external");
  guest = await LoneNode.create("guest", 64, node);
  await sh(`ip route add default via ${node.address}; ${serve(guest.folder)}`, guest);
  await sh(`ip link set p64 address fe:54:00:00:00:01 mtu 9000
    ip link add empty0 mtu 9000 up type bridge
    ip address add 10.197.0.9/24 dev empty0; ip address add fd00:197::9/64 dev empty0 nodad
    ip netns add remote; ip link add wan0 up type veth peer name eth0 netns remote
    ip address add 10.198.0.1/24 dev wan0; ip -n remote address add ${remote}/24 dev eth0
    ip -n remote link set eth0 up; ip -n remote route add default via 10.198.0.1
    sysctl -w net.ipv4.ip_forward=1; iptables -P FORWARD DROP
    iptables -A FORWARD -s ${guest.address} -j ACCEPT
    iptables -A FORWARD -d ${guest.address} -m conntrack --ctstate ESTABLISHED -j ACCEPT`);
  await node.inside("ip", "netns", "exec", "remote", "sh", "-ec", serve(node.folder));
  original = await describeBridges();
  await node.start(...flags);
  await node.loadBusybox();
});
afterAll(async () => {
  await guest?.destroy();
  await node?.destroy();
});

test("a container does not take the address of another machine", async () => {
  await expect(start("web", "-p8080:80")).rejects.toThrow(
    "10.199.0.64 on the bridge lone0 is in use",
  );
  await node.docker("start", "web");
  expect(await exec("web", ask(guest.address))).toBe("10.199.0.65");
});

test("only containers are masqueraded and filtered, and the firewall stays closed for others", async () => {
  await createOn("empty0", "--ipv6");
  await start("other", "--network=empty0");
  const fromRemote = (target: string) => sh(`ip netns exec remote ${ask(target)}`);
  const paths = [
    [exec("web", ask(remote)), "10.198.0.1"],
    [exec("web", ask(`${node.address}:8080`)), node.address],
    [exec("other", ask("10.199.0.65")), "unreachable"],
    [sh(ask("127.0.0.1:8080")), node.address],
    [sh(ask(remote), guest), guest.address],
    [sh(ask("10.199.0.65"), guest), guest.address],
    [fromRemote("10.198.0.1:8080"), remote],
    [fromRemote("10.199.0.65"), "unreachable"],
    [fromRemote(guest.address), "unreachable"],
  ] as const;
  expect(await Promise.all(paths.map(([seen]) => seen))).toEqual(paths.map(([, want]) => want));
  expect(await describeBridges()).toBe(original);
});

test("a restart repairs the rules, and a changed setting waits for running containers", async () => {
  await node.stop();
  await sh("nft delete table ip shoal");
  await node.start("--bridge=none");
  await expect.poll(() => exec("web", ask(remote)), { timeout: 10_000 }).toBe("10.198.0.1");
  expect((await node.call("GET", "/info")).text).toContain("keeps its previous settings");
});

test("a bridge that is down stays down until the operator follows the advice", async () => {
  await sh("ip link add plain0 type bridge");
  const create = () =>
    createOn("plain0", "--subnet=10.196.0.0/24", "-ocom.docker.network.bridge.inhibit_ipv4=true");
  await expect(create()).rejects.toThrow("run `ip link set plain0 up`");
  await sh("ip link set plain0 up");
  await create();
  expect(await sh("ip -4 address show plain0")).toBe("");
});

test("removing the containers and networks leaves the bridges as they were", async () => {
  await node.docker("rm", "-f", "other");
  await node.docker("kill", "web");
  await node.docker("network", "prune", "-f");
  await node.stop();
  await node.start("--bridge=none");
  await node.docker("start", "web");
  expect(await exec("web", "ls /sys/class/net")).not.toContain("eth0");
  expect(await describeBridges()).toBe(original);
  expect(await sh("cat /proc/sys/net/ipv4/conf/lone0/route_localnet")).toBe("0");
  expect(await sh("nft list ruleset; iptables -S")).not.toMatch(
    /10\.199\.0\.65|10\.197\.|fd00:197|veth/,
  );
  expect(await sh(ask(remote), guest)).toBe(guest.address);
});

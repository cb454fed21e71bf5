/**
 * Verifies that a node's network layout matches dockerd's. The host has the bridges and gateways,
 * but no route to an overlay network.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
/** The node's router. It runs no daemon and represents the external network. */
let router: LoneNode;

const nodeAddress = "10.199.0.2";
/** A host behind the router, inside the first subnets of the overlay address pool. */
const cloudNeighbour = "10.0.1.20";
/** Returns a shell script that serves the client's address over HTTP from `directory`. */
const clientEcho = (port: number, directory: string) =>
  `mkdir -p ${directory}/cgi-bin; cd ${directory}; printf '#!/bin/sh\\necho; echo $REMOTE_ADDR\\n' >cgi-bin/ip; chmod +x cgi-bin/ip; busybox httpd -p 0.0.0.0:${port}`;
const server = (port: number) => ["busybox", "sh", "-c", `${clientEcho(port, "/www")} -f`];
const url = (target: string) => `http://${target}/cgi-bin/ip`;

/** Returns the client address that the server at `target` sees, or "unreachable". */
async function seenFrom(client: string | LoneNode, target: string): Promise<string> {
  const { code, out } =
    typeof client === "string"
      ? await node.dockerRun(
          "exec",
          await idOf(client),
          "busybox",
          "timeout",
          "2",
          "busybox",
          "wget",
          "-qO-",
          url(target),
        )
      : await client.tryInside("curl", "-fsS", "--noproxy", "*", "-m2", url(target));
  return code === 0 ? out.trim() : "unreachable";
}
const idOf = (name: string) => node.docker("ps", "-q", "--filter", `name=^/?${name}(\\.|$)`);
const exec = async (name: string, ...command: string[]) =>
  await node.docker("exec", await idOf(name), "busybox", ...command);
const sh = (on: LoneNode, script: string) => on.inside("sh", "-ec", script);
const start = (name: string, ...options: string[]) =>
  node.docker("run", "-d", "--name", name, ...options, ...server(80));
const service = (name: string, ...options: string[]) =>
  node.docker(
    "service",
    "create",
    "-d",
    "--no-resolve-image",
    "--name",
    name,
    ...options,
    ...server(80),
  );
const bridgeOf = async (network: string) =>
  `br-${(await node.docker("network", "inspect", "-f", "{{.Id}}", network)).slice(0, 12)}`;

beforeAll(async () => {
  router = await LoneNode.create("router", 1);
  node = await LoneNode.create("layout", 2, router);
  await sh(
    router,
    `ip address add ${cloudNeighbour}/32 dev lo; ip route add 172.16.0.0/12 via ${nodeAddress}`,
  );
  await sh(router, clientEcho(80, router.folder));
  await sh(node, "ip route add default via 10.199.0.1");
  await node.start();
  await node.loadBusybox();
  await node.init();
  await until("docker_gwbridge", () => node.get("/networks/docker_gwbridge"));
  const create = (...options: string[]) => node.docker("network", "create", ...options);
  await create("--subnet=172.30.0.0/24", "app");
  await create("--subnet=172.30.1.0/24", "--internal", "inner");
  await create(
    "--subnet=172.30.2.0/24",
    "-o",
    "com.docker.network.bridge.enable_icc=false",
    "apart",
  );
  await create(
    "--subnet=172.30.3.0/24",
    "-o",
    "com.docker.network.bridge.enable_ip_masquerade=false",
    "routed",
  );
  await create("-d", "overlay", "--attachable", "front");
  await node.docker("run", "-d", "--name=onhost", "--network=host", ...server(7100));
  await start("web", "-p", "7101:80", "-p", "172.17.0.1:7102:80", "--add-host=h:host-gateway");
  await start("peer", "-p", "[::1]:7105:80");
  await start("vpn", "--network=app", "--ip=172.30.0.50", "--cap-add=NET_ADMIN");
  await create("--ipv6", "--subnet=172.30.6.0/24", "dual");
  await start("dual", "--network=dual", "-p", "7106:80");
  await start("inner1", "--network=inner");
  await start("inner2", "--network=inner");
  await start("apart1", "--network=apart", "-p", "7103:80");
  await start("apart2", "--network=apart");
  await start("routed", "--network=routed");
  await service(
    "mesh",
    "--network=front",
    "-p",
    "8080:80",
    "-p",
    "mode=host,published=8081,target=80",
  );
  await node.converged("mesh", 1);
  await service("plain", "-p", "8082:80");
  await node.converged("plain", 1);
  await start("guest", "--network=front");
});
afterAll(async () => {
  await node?.destroy();
  await router?.destroy();
});

const paths = [
  ["a container reaches the host at its gateway", "web", "172.17.0.1:7100", "172.17.0.2"],
  ["host-gateway is that address", "web", "h:7100", "172.17.0.2"],
  ["the address of earlier releases still is the host", "web", "169.254.127.1:7100", "172.17.0.2"],
  ["another network reaches that gateway", "vpn", "172.17.0.1:7100", "172.30.0.50"],
  ["the host reaches a container", "host", "172.17.0.2", "172.17.0.1"],
  ["the host reaches a port on loopback", "host", "127.0.0.1:7101", "172.17.0.1"],
  ["the host reaches a port on ::1", "host", "[::1]:7101", "172.17.0.1"],
  ["a container with IPv6 is also on ::1", "host", "[::1]:7106", "172.30.6.1"],
  ["a port is published on ::1", "host", "[::1]:7105", "172.17.0.1"],
  ["a port on ::1 is not on 127.0.0.1", "host", "127.0.0.1:7105", "unreachable"],
  ["a port on one address is not on ::1", "host", "[::1]:7102", "unreachable"],
  ["a port is published on the gateway", "vpn", "172.17.0.1:7102", "172.17.0.1"],
  ["a port shows an outside client", "router", `${nodeAddress}:7101`, "10.199.0.1"],
  ["a neighbour keeps its address", "peer", "172.17.0.2", "172.17.0.3"],
  ["a neighbour reaches the port", "peer", `${nodeAddress}:7101`, "172.17.0.1"],
  ["a container reaches its own port", "web", `${nodeAddress}:7101`, "172.17.0.1"],
  ["egress is masqueraded", "web", "10.199.0.1", nodeAddress],
  ["egress of a routed network is not", "routed", "10.199.0.1", "172.30.3.2"],
  ["a routed network reaches a port", "routed", `${nodeAddress}:7101`, "172.17.0.1"],
  ["networks are isolated from each other", "vpn", "172.17.0.2", "unreachable"],
  ["an outside host cannot route to a container", "router", "172.17.0.3", "unreachable"],
  ["an internal network connects its containers", "inner1", "172.30.1.3", "172.30.1.2"],
  ["an internal network reaches no published port", "inner1", "172.30.1.1:7101", "unreachable"],
  ["icc=false separates containers", "apart2", "172.30.2.2", "unreachable"],
  ["icc=false leaves published ports open", "apart2", `${nodeAddress}:7103`, "172.30.2.1"],
  ["a task reaches the host through docker_gwbridge", "mesh", "172.18.0.1:7100", "172.18.0.3"],
  ["a task with only the ingress network does too", "plain", "172.18.0.1:7100", "172.18.0.4"],
  ["a container on an overlay network does too", "guest", "172.17.0.1:7100", "172.18.0.5"],
  ["docker_gwbridge separates tasks", "plain", "172.18.0.3", "unreachable"],
  ["a task reaches a port in mode host", "plain", `${nodeAddress}:8081`, "172.18.0.1"],
  ["a task reaches the routing mesh", "plain", `${nodeAddress}:8080`, "10.0.0.2"],
  ["a port in mode host shows an outside client", "router", `${nodeAddress}:8081`, "10.199.0.1"],
  ["the routing mesh answers an outside client", "router", `${nodeAddress}:8080`, "10.0.0.2"],
  ["the routing mesh answers on loopback", "host", "127.0.0.1:8082", "10.0.0.2"],
  ["an overlay subnet hides no neighbour from the host", "host", cloudNeighbour, nodeAddress],
] as const;
const clientOf = (name: string) => ({ host: node, router })[name] ?? name;
const allSeen = (some: readonly (typeof paths)[number][]) =>
  Promise.all(some.map(([, client, target]) => seenFrom(clientOf(client), target)));

describe.concurrent("paths", () => {
  test.for(paths)("%s", async ([, client, target, seen], { expect }) => {
    await expect.poll(() => seenFrom(clientOf(client), target)).toBe(seen);
  });
});

test.each(["web", "mesh", "guest"])(
  "the host is the only hop between %s and the router",
  async (name) => {
    expect(await exec(name, "ping", "-c1", "-W2", "10.199.0.1")).toContain("ttl=63");
  },
);

test("the host has Docker's bridges and routes, but no route to an overlay network", async () => {
  expect((await sh(node, "ip -o link show type bridge | cut -d' ' -f2")).split("\n")).toEqual(
    expect.arrayContaining(["docker0:", "docker_gwbridge:", `${await bridgeOf("app")}:`]),
  );
  expect(await node.inside("ip", "route")).not.toMatch(/^(10\.0\.|169\.254\.)/m);
  expect(
    await node.docker(
      "inspect",
      "-f",
      "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}",
      "guest",
    ),
  ).toBe("front");
  expect(await node.docker("network", "inspect", "docker_gwbridge")).toContain("172.18.0.5/16");
});

test("the host can route through a container", async () => {
  await exec("vpn", "ip", "address", "add", "10.13.13.1/24", "dev", "lo");
  await node.inside("ip", "route", "add", "10.13.13.0/24", "via", "172.30.0.50");
  expect(await seenFrom(node, "10.13.13.1")).toBe("172.30.0.1");
});

test("a container gets and loses docker_gwbridge as its networks change", async () => {
  const route = () => exec("guest", "ip", "route", "show", "default");
  await node.docker("network", "connect", "app", "guest");
  expect(await route()).toContain("default via 172.30.0.1 ");
  expect(await exec("guest", "ip", "address")).not.toContain("172.18.");
  await node.docker("network", "disconnect", "app", "guest");
  expect(await route()).toContain("default via 172.18.0.1 ");
  expect(await seenFrom("guest", "172.17.0.1:7100")).toBe("172.18.0.5");
});

test("a bridge exists as long as its network, and another program's interface is refused and kept", async () => {
  await node.docker("network", "create", "short");
  const bridge = await bridgeOf("short");
  expect(await node.inside("ip", "link")).toContain(bridge);
  await node.docker("network", "rm", "short");
  expect(await sh(node, "ip link; nft list ruleset")).not.toContain(bridge);

  await node.inside("ip", "link", "add", "br-lan", "type", "veth");
  const refused = await node.dockerRun(
    "network",
    "create",
    "-o",
    "com.docker.network.bridge.name=br-lan",
    "lan",
  );
  expect(refused.err).toContain("another interface named br-lan");
  expect(await node.docker("network", "ls")).not.toContain(" lan ");
  expect(await node.inside("ip", "-o", "address", "show", "br-lan")).toBe("");

  expect((await node.dockerRun("network", "rm", "docker_gwbridge")).err).toContain("ingress-sbox");
});

test("a subnet that overlaps the host's own network hides nothing from the host", async () => {
  await node.docker("network", "create", "--subnet=10.199.0.0/25", "clash");
  await start("clash", "--network=clash", "-p", "7104:80");
  expect(await seenFrom(node, "10.199.0.1")).toBe(nodeAddress);
  await expect.poll(() => seenFrom(node, "127.0.0.1:7104")).toBe("169.254.127.1");
  expect((await node.call("GET", "/info")).text).toContain("overlap a network of the host: clash.");
  await node.docker("rm", "-f", "clash");
  await node.docker("network", "rm", "clash");
});

test("a saved nftables ruleset loads, and a restart after a flush restores every path in place", async () => {
  const links = () => sh(node, "ip -o link | cut -d: -f1,2");
  const before = await links();
  const open = paths.filter(([, , , seen]) => seen !== "unreachable");
  await node.stop();
  await sh(
    node,
    `cd ${node.folder}; nft list ruleset >saved.nft; nft flush ruleset; nft -f saved.nft`,
  );
  expect(await seenFrom(router, `${nodeAddress}:7101`)).toBe("10.199.0.1");
  await node.inside("nft", "flush", "ruleset");
  await node.start();
  await expect.poll(() => allSeen(open), { timeout: 15_000 }).toEqual(open.map((path) => path[3]));
  expect(await allSeen(paths)).toEqual(paths.map((path) => path[3]));
  expect(await links()).toBe(before);
});

test("a connection to a port on ::1 survives the core, and the port stays reserved", async () => {
  const [core = ""] = await node.processes(".*shoal-core serve .*");
  const script = `
    exec 3<>/dev/tcp/::1/7101
    # Connections are accepted in order, so the first one is with the relay after this request.
    curl -fsS --noproxy '*' -m5 '${url("[::1]:7101")}' >/dev/null
    kill -9 ${core}
    while kill -0 ${core} 2>/dev/null; do :; done
    printf 'GET /cgi-bin/ip HTTP/1.0\\r\\n\\r\\n' >&3
    tail -n 1 <&3`;
  expect(await node.inside("bash", "-ec", script)).toBe("172.17.0.1");
  for (const target of ["[::1]:7101", "[::1]:7105"]) {
    await expect.poll(() => seenFrom(node, target), { timeout: 15_000 }).toBe("172.17.0.1");
  }
  const taken = await node.tryInside("busybox", "httpd", "-p", "0.0.0.0:7101");
  expect(taken.err).toContain("Address already in use");
  await node.docker("rm", "-f", "peer");
  await node.inside("busybox", "httpd", "-p", "[::1]:7105");
});

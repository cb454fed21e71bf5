/**
 * Verifies that standalone containers are networked as in Docker, both inside and outside a swarm.
 * Uses one isolated node, on which client containers query web servers that respond with their own
 * name.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

/** How long a client waits to confirm that there is no response, in seconds. */
const silenceSeconds = "2";
let node: LoneNode;

beforeAll(async () => {
  node = await LoneNode.create("nets");
  await node.start();
  await node.loadBusybox();
  await node.docker("network", "create", "front");
  await node.docker("network", "create", "--internal", "back");
  for (const network of ["bridge", "front", "back"]) {
    await node.docker(
      ...["run", "-d", "--name", `on-${network}`, "--network", network],
      ...["busybox", "sleep", "3600"],
    );
  }
});
afterAll(async () => {
  await node?.destroy();
});

/** Runs a web server that responds with its name. */
async function serve(name: string, ...flags: string[]): Promise<void> {
  const script = `echo ${name} > /www/index.html; exec httpd -f -p 80 -h /www`;
  await node.docker("run", "-d", "--name", name, ...flags, "busybox", "sh", "-c", script);
}
/** Requests `host` from inside a container. Returns an empty string if there is no response. */
async function askInside(container: string, host: string): Promise<string> {
  const client = ["timeout", silenceSeconds, "wget", "-qO-", `http://${host}/`];
  return (await node.dockerRun("exec", container, ...client)).out.trim();
}
/** Requests `host` from a container that is attached only to this network. */
async function ask(network: string, host: string): Promise<string> {
  return await askInside(`on-${network}`, host);
}
async function askFromNode(host: string): Promise<string> {
  return (await node.tryInside("busybox", "wget", "-qO-", `http://${host}/`)).out.trim();
}
async function addressOf(container: string, network: string): Promise<string> {
  const format = `{{(index .NetworkSettings.Networks "${network}").IPAddress}}`;
  return await node.docker("inspect", "--format", format, container);
}

test("containers on one network resolve each other by name and alias, and are unreachable from other networks", async () => {
  await serve("one", "--network", "front", "--network-alias", "uno");
  await serve("inner", "--network", "back");
  const address = await addressOf("one", "front");
  expect(await ask("front", "one")).toBe("one");
  expect(await ask("front", "uno")).toBe("one");
  expect(await ask("back", "inner")).toBe("inner");
  for (const host of ["one", address]) {
    expect(await ask("back", host)).toBe("");
    expect(await ask("bridge", host)).toBe("");
  }
});

test("containers cannot reach each other if the network disables inter-container communication", async () => {
  const option = "com.docker.network.bridge.enable_icc=false";
  await node.docker("network", "create", "--opt", option, "apart");
  await serve("lonely", "--network", "apart", "-p", "8084:80");
  await node.docker(
    "run",
    "-d",
    "--name",
    "on-apart",
    "--network",
    "apart",
    "busybox",
    "sleep",
    "9",
  );
  expect(await ask("apart", "lonely")).toBe("");
  expect(await ask("apart", `${node.address}:8084`)).toBe("lonely");
});

test("published ports are reachable from anywhere, but a port on localhost only from the node", async () => {
  await serve("wide", "-p", "8080:80");
  await serve("narrow", "-p", "127.0.0.1:8081:80");
  expect(await askFromNode("127.0.0.1:8080")).toBe("wide");
  expect(await askFromNode(`${node.address}:8080`)).toBe("wide");
  expect(await askFromNode("127.0.0.1:8081")).toBe("narrow");
  expect(await askFromNode(`${node.address}:8081`)).toBe("");
  expect(await ask("front", `${node.address}:8080`)).toBe("wide");
  expect(await askInside("wide", `${node.address}:8080`)).toBe("wide");
  const { err } = await node.dockerRun("run", "-p", "8080:80", "busybox", "true");
  expect(err).toContain("Bind for 0.0.0.0:8080 failed: port is already allocated");
});

test("on an IPv6 network, a container has both addresses, resolves to both, and publishes ports on both", async () => {
  await node.docker("network", "create", "--ipv6", "--subnet", "fd00::/64", "six");
  await serve("dual", "--network", "six", "--ip6", "fd00::9", "-p", "8085:80");
  await node.docker("run", "-d", "--name", "on-six", "--network", "six", "busybox", "sleep", "99");
  const six = "{{with index .NetworkSettings.Networks `six`}}";
  const format = `${six}{{.GlobalIPv6Address}}/{{.GlobalIPv6PrefixLen}} {{.IPv6Gateway}}{{end}}`;
  expect(await node.docker("inspect", "--format", format, "dual")).toBe("fd00::9/64 fd00::1");
  expect(await node.docker("port", "dual")).toMatch(/0\.0\.0\.0:8085\s+80.tcp -> \[?::\]?:8085/);
  for (const host of ["dual", "[fd00::9]"]) expect(await ask("six", host)).toBe("dual");
  const names = await node.dockerRun("exec", "on-six", "nslookup", "-type=aaaa", "dual");
  expect(names.out).toContain("fd00::9");
  await node.tryInside("ip", "-6", "addr", "add", "fc01::1/64", "dev", "lo", "nodad");
  expect(await askFromNode("[fc01::1]:8085")).toBe("dual");
  expect(await askFromNode("127.0.0.1:8085")).toBe("dual");
  const { err } = await node.dockerRun("run", "-p", "[fc01::1]:8086:80", "busybox", "true");
  expect(err).toContain(
    "has no IPv6 address; connect it to a network that was created with --ipv6",
  );
});

test("an IPv6 subnet may have its own range and gateway", async () => {
  const six = ["--subnet", "fd05::/64", "--ip-range", "fd05::7:0:0/96", "--gateway", "fd05::ffff"];
  await node.docker("network", "create", "--ipv6", ...six, "ranged");
  const script =
    "busybox ip -6 address show eth0; busybox ip -6 route; busybox ping -c 1 fd05::ffff";
  const seen = await node.docker(
    "run",
    "--rm",
    "--network",
    "ranged",
    "busybox",
    "sh",
    "-c",
    script,
  );
  expect(seen).toMatch(/fd05::7:0:2\/64.*default via fd05::ffff.*1 packets received/s);
});

test("containers reach each other at their link-local addresses", async () => {
  await node.docker("network", "create", "near");
  const at = (address: string) => ["--network", "near", "--link-local-ip", address];
  await serve("linked", ...at("169.254.8.8"));
  const client = ["busybox", "wget", "-qO-", "http://169.254.8.8/"];
  const answer = await until("an answer", () =>
    node.docker("run", "--rm", ...at("169.254.8.9"), ...client),
  );
  expect(answer).toBe("linked");
  const { err } = await node.dockerRun("create", ...at("10.1.1.1"), "busybox", "true");
  expect(err).toContain("invalid link-local IP address: 10.1.1.1");
});

test("containers attach to a parent interface of the host, and need it to start", async () => {
  // The other end of the veth pair represents the external network.
  await node.inside("ip", "link", "add", "lan0", "type", "veth", "peer", "name", "wall0");
  await node.inside("ip", "address", "add", "10.7.0.1/24", "dev", "wall0");
  for (const end of ["lan0", "wall0"]) await node.inside("ip", "link", "set", end, "up");
  const beside = ["--subnet", "10.7.0.0/24", "--opt", "parent=lan0"];
  await node.docker("network", "create", "--driver", "macvlan", ...beside, "lan");
  const own = ["--ip", "10.7.0.9", "--mac-address", "02:42:0a:07:00:99"];
  await serve("stands", "--network", "lan", ...own, "-p", "8087:80");
  await node.docker("run", "-d", "--name", "on-lan", "--network", "lan", "busybox", "sleep", "99");
  expect(await ask("lan", "stands")).toBe("stands");
  expect(await askFromNode("10.7.0.9")).toBe("stands");
  expect(await node.inside("ip", "neighbour", "show", "10.7.0.9")).toContain("02:42:0a:07:00:99");
  expect(await node.docker("port", "stands")).toBe("");
  await node.docker("network", "connect", "lan", "on-front");
  expect(await ask("front", "stands")).toBe("stands");
  await node.docker("network", "disconnect", "lan", "on-front");
  expect(await ask("front", "stands")).toBe("");
  const { err } = await node.dockerRun("network", "rm", "lan");
  expect(err).toContain("network lan has active endpoints");
  await node.docker("rm", "-f", "on-lan");
  await node.docker("stop", "-t", "0", "stands");
  await node.inside("ip", "link", "del", "lan0");
  expect((await node.dockerRun("start", "stands")).err).toContain(
    "the requested parent interface lan0 was not found on this machine",
  );
  await node.docker("rm", "-f", "stands");
  await node.docker("network", "rm", "lan");
});

test("a network uses the configured bridge name", async () => {
  const named = ["--opt", "com.docker.network.bridge.name=br-web"];
  await node.docker("network", "create", ...named, "named");
  await serve("behind", "--network", "named", "-p", "8088:80");
  expect(await node.inside("ip", "route", "show", "dev", "br-web")).toContain(
    "scope link src 172.",
  );
  expect(await askFromNode("127.0.0.1:8088")).toBe("behind");
  await node.docker("rm", "-f", "behind");
  await node.docker("network", "rm", "named");
  await expect.poll(() => node.inside("ip", "link")).not.toContain("br-web");
});

test("a running container joins a network and leaves another", async () => {
  expect(await askInside("wide", "one")).toBe("");
  await node.docker("network", "connect", "--alias", "broad", "front", "wide");
  expect(await askInside("wide", "one")).toBe("one");
  expect(await ask("front", "broad")).toBe("wide");
  await node.docker("network", "disconnect", "bridge", "wide");
  expect(await askFromNode("127.0.0.1:8080")).toBe("wide");
  expect(await askInside("wide", `${node.address}:8080`)).toBe("wide");
  const { err } = await node.dockerRun("network", "rm", "front");
  expect(err).toMatch(/network front has active endpoints \(name:"[\w-]+" id:"\w{12}"/);
});

test("networks survive a daemon restart, and joining and leaving a swarm", async () => {
  // An overlay network may get the same addresses, because the allocator does not check node-local
  // networks.
  await node.docker("network", "create", "--subnet", "10.0.1.0/24", "same");
  await serve("fixed", "--network", "same", "--ip", "10.0.1.2", "-p", "8082:80");
  const check = async () => {
    expect(await askInside("wide", "one")).toBe("one");
    expect(await askFromNode("127.0.0.1:8080")).toBe("wide");
    expect(await askFromNode("127.0.0.1:8082")).toBe("fixed");
  };
  await node.stop();
  await node.start();
  await check();
  await node.init();
  await node.docker("network", "create", "-d", "overlay", "mesh");
  const script = "echo task > /www/index.html; exec httpd -f -p 80 -h /www";
  await node.docker(
    ...[
      "service",
      "create",
      "--detach",
      "--name",
      "web",
      "--network",
      "mesh",
      "--stop-signal",
      "KILL",
    ],
    ...["--publish", "mode=host,published=8083,target=80", "busybox", "sh", "-c", script],
  );
  await node.converged("web", 1);
  expect(await askFromNode("127.0.0.1:8083")).toBe("task");
  await check();
  await node.docker("swarm", "leave", "--force");
  expect(await node.sandboxes()).not.toContainEqual(expect.stringMatching(/^ov-00/));
  await check();
}, 120_000);

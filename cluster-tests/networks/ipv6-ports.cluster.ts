/** Verifies that published ports answer over IPv6, although their containers have only IPv4. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong, programs } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
/** It runs no daemon. */
let client: LoneNode;

const script = "hostname >/tmp/index.html; exec busybox httpd -f -h /tmp";
const server = ["busybox", "sh", "-c", script];
const refused = "curl: (7)";
const timedOut = "curl: (28)";
const timeout = 15_000;

const sh = (on: LoneNode, commands: string) => on.inside("sh", "-ec", commands);
/** Returns the host name of the container that answers, or the start of curl's error. */
async function ask(target: string, from = client): Promise<string> {
  const flags = ["-fsS", "--noproxy", "*", "-m2"];
  const { code, out } = await from.tryInside("curl", ...flags, `http://${target}/`);
  return code === 0 ? out.trim() : `curl: (${code})`;
}
const answers = (target: string, name: string, from = client) =>
  expect.poll(() => ask(target, from), { timeout }).toBe(name);
const createService = (name: string, ...options: string[]) =>
  node.docker(
    ...["service", "create", "-d", "--no-resolve-image", "--stop-grace-period=1s"],
    ...["--name", name, "--hostname", `${name}{{.Task.Slot}}`, ...options, ...server],
  );
const run = (name: string, port: string) =>
  node.docker("run", "-d", "--name", name, "--hostname", name, "-p", port, ...server);

beforeAll(async () => {
  node = await LoneNode.create("ipv6-ports");
  client = await LoneNode.create("client", 2, node);
  await sh(node, "for a in fd99::1 fd99::11; do ip address add $a/64 dev lone0 nodad; done");
  await sh(client, "ip address add fd99::2/64 dev eth0 nodad");
  await node.start();
  await node.loadBusybox();
  await node.init();
  await createService("web", "--replicas=2", "-p", "8080:80");
  await run("plain", "8081:80");
  await node.converged("web", 2);
});
afterAll(async () => {
  await Promise.all([client, node].map((one) => one?.destroy()));
});

async function expectBalancing(target: string, from = client): Promise<void> {
  const askTwice = async () => [await ask(target, from), await ask(target, from)].sort();
  await expect.poll(askTwice, { timeout }).toEqual(["web1", "web2"]);
}

test("the routing mesh and a container answer on every IPv6 address", async () => {
  for (const [address, from] of [
    ["[fd99::1]", client],
    ["[fd99::11]", client],
    ["[::1]", node],
  ] as const) {
    await expectBalancing(`${address}:8080`, from);
    await answers(`${address}:8081`, "plain", from);
  }
});

test.runIf(isLong)(
  "mode=host answers, but 0.0.0.0 and shoal.publish exclude remote clients",
  async () => {
    await createService("host", "-p", "mode=host,published=8082,target=80");
    const labels = ["--label=shoal.publish.8083=keep", "--label=shoal.publish.8084=local"];
    await createService("kept", ...labels, "-p", "8083:80", "-p", "8084:80");
    await run("four", "0.0.0.0:8085:80");
    await answers("[fd99::1]:8082", "host1");
    for (const port of [8083, 8084]) await answers(`[::1]:${port}`, "kept1", node);
    await answers(`${node.address}:8085`, "four");
    for (const port of [8083, 8084, 8085]) expect(await ask(`[fd99::1]:${port}`)).toBe(refused);
    await node.docker("service", "update", "-d", "--label-rm=shoal.publish.8083", "kept");
    await answers("[fd99::1]:8083", "kept1");
    await node.docker("service", "scale", "-d", "kept=0");
    await answers("[fd99::1]:8083", refused);
  },
  90_000,
);

test.runIf(isLong)(
  "a port stays open while its container gains and loses IPv6",
  async () => {
    await node.docker("network", "create", "--ipv6", "--subnet=fd98::/64", "dual");
    const isForwarded = async () => (await sh(node, "nft list ruleset")).includes(": fd98::2 . 80");
    for (const verb of ["connect", "disconnect"]) {
      await node.docker("network", verb, "dual", "plain");
      await expect.poll(isForwarded, { timeout }).toBe(verb === "connect");
      await answers("[fd99::1]:8081", "plain");
      await answers("[::1]:8081", "plain", node);
    }
  },
  60_000,
);

test.runIf(isLong)(
  "a program that listens on IPv6 keeps its port, and IPv4 works",
  async () => {
    const program = `require("http").createServer((_, r) => r.end("program")).listen({ port: 8086, host: "::", ipv6Only: true })`;
    const pid = await sh(node, `${process.execPath} -e '${program}' >/dev/null 2>&1 & echo $!`);
    await answers("[fd99::1]:8086", "program");
    await expect(run("late", "8086:80")).rejects.toThrow("address already in use");
    await createService("shared", "-p", "8086:80");
    await answers(`${node.address}:8086`, "shared1");
    expect(await ask("[fd99::1]:8086")).toBe("program");
    await sh(node, `kill ${pid}`);
    await expect.poll(() => ask("[fd99::1]:8086"), { timeout: 40_000 }).toBe("shared1");
  },
  90_000,
);

test.runIf(isLong)(
  "the input rules apply, and those of DOCKER-USER are bypassed only on request",
  async () => {
    await sh(node, "iptables -I DOCKER-USER -i lone0 -p tcp -j DROP");
    expect(await ask(`${node.address}:8080`)).toBe(timedOut);
    await answers("[fd99::1]:8080", refused);
    await node.stop();
    await node.start("--userland-proxy=true");
    await expectBalancing("[fd99::1]:8080");
    await sh(
      node,
      "iptables -F DOCKER-USER; ip6tables -I INPUT -i lone0 -p tcp --dport 8080 -j DROP",
    );
    expect(await ask("[fd99::1]:8080")).toBe(timedOut);
    await sh(node, "ip6tables -F INPUT");
  },
  40_000,
);

test.runIf(isLong)(
  "a route is served on ports 80 and 443, with the client's address in its header and its log",
  async () => {
    const echo = `mkdir /tmp/cgi-bin; cd /tmp/cgi-bin; printf '#!/bin/sh\\necho; echo $HTTP_X_FORWARDED_FOR\\n' >ip; chmod +x ip`;
    await node.docker(
      ...["service", "create", "-d", "--no-resolve-image", "--name=site"],
      ...["--label=shoal.http=site.test:80", "busybox", "sh", "-c", `${echo}; ${script}`],
    );
    const flags = ["-fsSLk", "--noproxy", "*", "-m2", "--connect-to", "::[fd99::1]:"];
    // Port 80 redirects to port 443.
    const get = () => client.tryInside("curl", ...flags, "http://site.test/cgi-bin/ip");
    await expect.poll(async () => (await get()).out.trim(), { timeout: 30_000 }).toBe("fd99::2");
    const shoal = [join(programs, "shoal"), "-H", `unix://${node.socket}`] as const;
    await expect
      .poll(() => node.inside(...shoal, "http", "logs"), { timeout })
      .toContain("fd99::2");
  },
  60_000,
);

test.runIf(isLong)(
  "a port needs no IPv4 address, and a connection survives the daemon and the core",
  async () => {
    await node.stop();
    await sh(node, `ip address del ${node.address}/24 dev lone0`);
    await expectBalancing("[fd99::1]:8080");
    await sh(node, `ip address add ${node.address}/24 dev lone0`);
    const [core = ""] = await node.processes(".*shoal-core serve .*");
    const commands = `
    exec 3<>/dev/tcp/fd99::1/8080
    # Connections are accepted in order, so the first one is with the relay after this request.
    curl -fsS --noproxy '*' -m5 'http://[fd99::1]:8080/' >/dev/null
    kill -9 ${core}
    while kill -0 ${core} 2>/dev/null; do :; done
    printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3
    tail -n 1 <&3`;
    expect(await node.inside("bash", "-ec", commands)).toMatch(/^web[12]$/);
    await node.start();
    await expectBalancing("[fd99::1]:8080");
  },
  60_000,
);

test.runIf(isLong)(
  "--userland-proxy=false leaves only IPv4",
  async () => {
    await node.stop();
    await node.start("--userland-proxy=false");
    for (const port of [8080, 8081]) await answers(`[fd99::1]:${port}`, refused);
    await expectBalancing(`${node.address}:8080`);
  },
  60_000,
);

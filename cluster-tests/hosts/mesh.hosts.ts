/**
 * Tests the mesh on the kernel's WireGuard, with a public manager, two workers behind NAT and one
 * without IPv4. All have ufw enabled, and only the manager opens a port for the mesh.
 */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { present } from "../../src/lib/assert.ts";
import { must, programs } from "../lib/command.ts";
import { busyboxTar } from "../lib/swarm.ts";
import { PairChecks } from "../mesh/pair-checks.ts";
import { currentPackage } from "./artifacts.ts";
import { eventually, Guest, removeGuests, stepMs, storage } from "./guest.ts";
import { installPackage } from "./steps.ts";

const registry = "127.0.0.1:5000";
const settings = JSON.stringify({ slowdown: 10, registry });

beforeAll(removeGuests);
afterAll(removeGuests);

async function bootServer(name: string, behind: string, ...ports: string[]): Promise<Guest> {
  const [guest, file] = await Promise.all([Guest.boot(name, "--behind", behind), currentPackage()]);
  const rules = ["22/tcp", ...ports].map((port) => `ufw allow ${port}`);
  await guest.sh([...rules, "ufw --force enable"].join("; "));
  await guest.sh(`mkdir -p /etc/shoal; echo '${settings}' > /etc/shoal/daemon.json`);
  await installPackage(guest, file);
  return guest;
}

/** The clients run on this host, where they start much faster than in a guest. */
async function connectClients(guests: readonly Guest[]) {
  const urls = new Map<string, string>();
  for (const guest of guests) urls.set(guest.name, await guest.forwardApi());
  return (program: string, node: string, args: readonly string[]): Promise<string> => {
    const DOCKER_HOST = present(urls.get(node), `the API of ${node}`);
    const env = { DOCKER_HOST, DOCKER_CONFIG: join(storage, "docker-config") };
    return must(program, args, { env, timeoutMs: stepMs });
  };
}

test("mesh: each kind of traffic passes between a manager, two workers behind NAT and one without IPv4", async () => {
  const guests = await Promise.all([
    bootServer("hosts-public", "none", "2377/tcp", "2377/udp"),
    bootServer("hosts-nat1", "nat"),
    bootServer("hosts-nat2", "nat"),
    // IPv6 clients reach published ports through the userland proxy, to which ufw applies.
    bootServer("hosts-ipv6", "ipv6-only", "7000:7003/tcp"),
  ]);
  const [manager, nat1, nat2, ipv6Only] = guests;
  const runClient = await connectClients(guests);
  const docker = (node: string, ...args: string[]) => runClient("docker", node, args);
  const shoal = (...args: string[]) => runClient(join(programs, "shoal"), manager.name, args);

  const image = await busyboxTar(join(storage, "cache"));
  for (const { name } of guests) await docker(name, "import", image, "busybox:latest");
  await shoal("swarm", "init", "--mesh", "--advertise-addr", manager.address);
  const token = await docker(manager.name, "swarm", "join-token", "--quiet", "worker");
  for (const worker of [nat1, nat2, ipv6Only]) {
    const host = worker === ipv6Only ? `[${await manager.findIpv6Address()}]` : manager.address;
    await docker(worker.name, "swarm", "join", "--token", token, `${host}:2377`);
  }

  const checks = new PairChecks({
    nodes: guests.map(({ name }) => name),
    docker,
    shoal,
    address: async (node) => present(guests.find(({ name }) => name === node)?.address, node),
    waitMs: stepMs / 2,
  });
  await checks.deploy({ hasRoutes: true });
  await eventually("direct paths where the routers allow them", async () => {
    expect(await checks.pathTypes()).toMatchObject({
      "hosts-nat1 hosts-nat2": "direct",
      "hosts-nat1 hosts-ipv6": "relayed",
      "hosts-nat2 hosts-ipv6": "relayed",
      "hosts-ipv6 hosts-public": "direct",
    });
  });
  for (const guest of guests) {
    expect(await guest.sh("ip -o link show type wireguard")).toContain(" wg-shoal-");
  }
  await checks.checkVirtualIpsAndExec();
  await checks.checkLogs();
  await checks.checkIngress();
  await checks.checkHttps();
  await checks.checkImageCopies(registry);
  await checks.checkVolumeMoves();
});

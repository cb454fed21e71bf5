/**
 * Verifies that overlay networks adapt to 1:1 NAT and to the smallest MTU in the network between
 * the nodes.
 */
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { programs, run, until } from "../lib/command.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("under", 1, 1);
const services = new Services(swarm);
const [manager = "", worker = ""] = swarm.machines;
const externalAddresses = { [manager]: "203.0.113.5", [worker]: "203.0.113.6" };
const fileBytes = 200_000;
let addresses: ReadonlyMap<string, string>;

beforeAll(async () => {
  addresses = await swarm.addresses();
  // Without this, the veth pairs between the machines would pass packets that exceed their MTU.
  for (const machine of swarm.machines) await ssh(machine, "ip link set eth0 gso_max_segs 1");
});

const ssh = (machine: string, command: string) => swarm.machine("ssh", machine, command);

async function joinWorker(managerAddress: string | undefined, ...flags: string[]): Promise<void> {
  const token = await swarm.docker(manager, "swarm", "join-token", "-q", "worker");
  await swarm.docker(worker, "swarm", "join", ...flags, "--token", token, `${managerAddress}:2377`);
}

/** Starts a web server with a large file on the manager, and returns its container's ID. */
async function startServer(): Promise<string> {
  await services.docker("network", "create", "-d", "overlay", "--attachable", "front");
  const flags = ["--network", "front", "-p", "7000:80", "--constraint", "node.role==manager"];
  const script = `head -c ${fileBytes} /dev/zero > /www/large; echo started; exec httpd -f -h /www`;
  await services.create("web", flags, "sh", "-c", script);
  await swarm.converged(manager, "web", 1);
  return await services.docker("ps", "-q", "--filter", "name=web");
}

/** Downloads the file through the worker, using both the published port and the service name. */
async function expectDownloads(): Promise<void> {
  const bytes = await until("the file on the published port", async () => {
    const url = `http://${addresses.get(worker)}:7000/large`;
    return (await (await fetch(url, { signal: AbortSignal.timeout(1_000) })).text()).length;
  });
  const script = "timeout 20 wget -qO- http://web/large | wc -c";
  const client = ["run", "--rm", "--network", "front", "busybox", "sh", "-c", script];
  expect([bytes, Number(await swarm.docker(worker, ...client))]).toEqual([fileBytes, fileBytes]);
}

/** Returns the index and the MTU of a container's interfaces on the two overlay networks. */
async function interfacesOf(container: string): Promise<{ index: string; mtu: string }[]> {
  const text = await services.docker("exec", container, "ip", "-o", "link");
  const links = [...text.matchAll(/^(\d+): eth[01]@.* mtu (\d+) /gm)];
  return links.map(([, index = "", mtu = ""]) => ({ index, mtu }));
}

/**
 * Sets up NAT as between two clouds. Each machine knows only the other's external address, and
 * cannot reach its own external address.
 */
async function translateAddresses(machine: string, other: string): Promise<void> {
  const [internal, external] = [addresses.get(other), externalAddresses[other]];
  const toInternal = `ip daddr ${external} ip daddr set ${internal}`;
  const rules = `table ip cloud {
    chain arriving { type filter hook prerouting priority -450; ip saddr ${internal} ip saddr set ${external}; }
    chain forwarded { type filter hook prerouting priority -150; ${toInternal}; }
    chain leaving { type route hook output priority -150; ${toInternal}; }
  }`;
  await ssh(machine, `ip route add 203.0.113.0/24 dev eth0 && echo '${rules}' | nft -f -`);
}

test("the MTU of networks follows the nodes while containers stay connected", async () => {
  await swarm.docker(worker, "swarm", "leave");
  const option = "com.docker.network.driver.mtu=1500";
  await services.docker("network", "create", "-d", "overlay", "--opt", option, "fixed");
  const container = await startServer();
  const before = await interfacesOf(container);
  expect(before.map(({ mtu }) => mtu)).toEqual(["1450", "1450"]);
  const expectMtu = async (mtu: string) => {
    const expected = before.map(({ index }) => ({ index, mtu }));
    await expect.poll(() => interfacesOf(container), { timeout: 40_000 }).toEqual(expected);
    await expectDownloads();
  };

  await ssh(worker, "ip link set eth0 mtu 1400");
  await joinWorker(addresses.get(manager));
  await expectMtu("1350");
  const { err } = await swarm.dockerRun(manager, ["info"]);
  expect(err).toContain(`Node ${worker} has an MTU of 1400, so large packets`);
  expect(err).toContain("are lost: fixed.");

  // A node checks its MTU every 20 seconds, and when its daemon starts.
  await ssh(worker, "ip link set eth0 mtu 1300");
  await swarm.machine("upgrade", worker);
  await expectMtu("1250");
});

test("a manager and a worker work behind 1:1 NAT, and refuse encrypted networks", async () => {
  for (const machine of [worker, manager]) await swarm.docker(machine, "swarm", "leave", "--force");
  await ssh(worker, "ip link set eth0 mtu 1400");
  await translateAddresses(manager, worker);
  await translateAddresses(worker, manager);
  await services.docker("swarm", "init", "--advertise-addr", `${externalAddresses[manager]}`);
  await joinWorker(externalAddresses[manager], "--advertise-addr", `${externalAddresses[worker]}`);
  const container = await startServer();
  const before = await interfacesOf(container);
  expect(before.map(({ mtu }) => mtu)).toEqual(["1350", "1350"]);
  await expectDownloads();

  await swarm.machine("upgrade", manager);
  await swarm.allReady(manager);
  await expectDownloads();
  expect(await interfacesOf(container)).toEqual(before);
  expect(await services.docker("service", "logs", "--raw", "web")).toBe("started");
  const env = swarm.dockerEnvironment(manager);
  const doctor = await run(join(programs, "shoal"), ["network", "doctor"], { env });
  expect(doctor, doctor.out).toMatchObject({ code: 0 });

  const create = ["network", "create", "-d", "overlay", "--opt", "encrypted", "vault"];
  expect(await swarm.dockerRun(manager, create)).toMatchObject({
    code: 1,
    err: expect.stringContaining("encrypted networks do not work through NAT"),
  });
});

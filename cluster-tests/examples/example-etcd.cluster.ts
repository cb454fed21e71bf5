/** Runs examples/etcd with Debian's etcd through a drain, a power cut and the replacement of a member. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { checkout, isLong, must, until } from "../lib/command.ts";
import { hasEtcd, importEtcd } from "../lib/example-images.ts";
import { ManagedVolumes } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("etcd", 1, 3);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = ""] = swarm.managers;
const members = ["etcd-1", "etcd-2", "etcd-3"];

async function deploy(state: string): Promise<void> {
  const env = { ETCD_IMAGE: "etcd:test", ETCD_CLUSTER_STATE: state };
  const file = join(checkout, "examples/etcd/stack.yml");
  await must("docker", ["stack", "deploy", "-d", "--resolve-image=never", "-c", file, "kv"], {
    env: { ...swarm.dockerEnvironment(manager), ...env },
  });
}

/** Repeats an etcdctl command until it succeeds. */
function etcdctl(endpoints: readonly string[], ...args: string[]): Promise<string> {
  const flag = `--endpoints=${endpoints.map((name) => `${name}:2379`).join(",")}`;
  const command = ["exec", "client", "etcdctl", flag, "--command-timeout=2s", ...args];
  return until(`etcdctl ${args.join(" ")}`, () => services.docker(...command), 90_000);
}

async function expectOnEveryMember(keys: readonly string[]): Promise<void> {
  for (const member of members) {
    const found = await etcdctl([member], "get", "--prefix", "--keys-only", "");
    expect(found.split(/\s+/), member).toEqual(keys);
  }
}

test.skipIf(!hasEtcd)("etcd keeps its keys", { timeout: 400_000 }, async () => {
  await importEtcd(services);
  await services.docker("node", "update", "--availability", "pause", manager);
  await deploy("new");
  await services.settled("kv_etcd", 3, 60_000);
  await services.docker("node", "update", "--availability", "active", manager);
  const client = ["--name", "client", "--network", "etcd", "etcd:test", "busybox", "sleep", "1d"];
  await services.docker("run", "-d", ...client);
  await etcdctl(members, "put", "a", "1");

  const { Node: drained } = await volumes.get("kv_etcd-1");
  await volumes.shoal("node", "drain", "--wait", drained);
  expect((await volumes.get("kv_etcd-1")).Node).toBe(manager);
  await etcdctl(["etcd-1"], "put", "b", "2");
  await expectOnEveryMember(["a", "b"]);

  // Two of the three members lose power together.
  const lost = swarm.workers.filter((machine) => machine !== drained);
  await swarm.machine("kill", ...lost);
  await swarm.machine("start", ...lost);
  await etcdctl(members, "put", "c", "3");
  await expectOnEveryMember(["a", "b", "c"]);
  if (!isLong) return;

  await services.docker("node", "update", "--availability", "active", drained);
  const { Node: destroyed } = await volumes.get("kv_etcd-2");
  await swarm.machine("kill", destroyed);
  await swarm.nodeIs(manager, destroyed, "down");
  const others = ["etcd-1", "etcd-3"];
  const id = /^(\w+), started, etcd-2,/m.exec(await etcdctl(others, "member", "list"))?.[1] ?? "";
  await etcdctl(others, "member", "remove", id);
  await etcdctl(others, "member", "add", "etcd-2", "--peer-urls", "http://etcd-2:2380");
  await deploy("existing");
  await volumes.shoal("volume", "forget", "kv_etcd-2");
  await services.updated("kv_etcd", "completed", 120_000);
  await expectOnEveryMember(["a", "b", "c"]);
});

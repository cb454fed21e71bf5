/**
 * Verifies that a stack responds on every node of a swarm of virtual machines, and of bare Debian
 * hosts that are provisioned over SSH. Run it with `script/test vm`. VM_MANAGERS and VM_WORKERS set
 * the number of nodes, and the shared disk image is cached in VM_STORAGE.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { must, run, until } from "../lib/command.ts";
import { busyboxTar, webCommand } from "../lib/swarm.ts";
import { machine, makePackage, stepMs, storage } from "../lib/virtual-machines.ts";
import { page } from "../lib/visitors.ts";

const managers = Number(process.env["VM_MANAGERS"] ?? 1);
const workers = Number(process.env["VM_WORKERS"] ?? 1);
const size = ["--managers", String(managers), "--workers", String(workers)];
const port = 8080;
const names = async (): Promise<readonly string[]> =>
  (await machine("ls", "-q")).split("\n").filter(Boolean);

beforeAll(async () => {
  await makePackage();
  await removeAll();
}, stepMs);
afterAll(removeAll, stepMs);

it(
  "a cluster of virtual machines forms a swarm, and its stack responds on every node",
  async () => {
    await machine("cluster", "create", "vm", "--driver", "qemu", ...size);
    await answersEverywhere("vm");
  },
  2 * stepMs,
);

// Debian's kernel has the queue expression of nftables, which other test hosts lack.
it(
  "a sleeping service wakes for a client",
  async () => {
    const labels = ["-l", "shoal.scale=0-1", "-l", "shoal.sleep.after=10s"];
    const flags = ["-d", "--no-resolve-image", "--name", "dozer", "-p", "8081:80", ...labels];
    await docker(
      "vm-m1",
      "service",
      "create",
      ...flags,
      "--stop-signal=KILL",
      "busybox",
      ...webCommand,
    );
    const list = ["service", "ls", "-f", "name=dozer", "--format", "{{.Replicas}}"];
    await until("a sleep", async () => (await docker("vm-m1", ...list)) === "0/0" || null, stepMs);
    const url = `http://${await machine("ip", "vm-w1")}:8081/`;
    expect(
      await must("/bin/busybox", ["wget", "-Y", "off", "-qO-", url], { timeoutMs: 70_000 }),
    ).not.toBe("");
    await docker("vm-m1", "service", "rm", "dozer");
  },
  2 * stepMs,
);

it(
  "the SSH driver creates the same swarm from bare Debian hosts",
  async () => {
    const hosts = await names();
    const groups = new Map<string, string[]>([
      ["managers", []],
      ["workers", []],
    ]);
    for (const host of hosts) {
      await machine("ssh", host, takeAway);
      const role = host.startsWith("vm-m") ? "managers" : "workers";
      groups.get(role)?.push(await machine("ip", host));
    }
    // Authorize the first machine's key on every machine, so that one key works for all.
    const key = join(storage, "machines", hosts[0] ?? "", "id_ed25519");
    const publicKey = readFileSync(`${key}.pub`, "utf8").trim();
    for (const host of hosts) {
      await machine("ssh", host, `echo '${publicKey}' >> /root/.ssh/authorized_keys`);
    }
    const file = join(storage, "hosts.yaml");
    const lines = [...groups].map(([role, own]) => `${role}:\n  hosts: [${own.join(", ")}]`);
    await writeFile(file, `name: bare\ndriver: ssh\nssh-key: ${key}\n${lines.join("\n")}\n`);
    await machine("cluster", "create", "-f", file);
    await answersEverywhere("bare");
    await machine("cluster", "rm", "-y", "bare");
  },
  2 * stepMs,
);

it(
  "a removed cluster leaves no trace",
  async () => {
    await machine("cluster", "rm", "-y", "vm");
    expect(await names()).toEqual([]);
    const { out } = await run("ps", ["-eo", "args"]);
    expect(out.split("\n").filter((line) => line.includes(storage))).toEqual([]);
    expect(existsSync(join(storage, "network.json"))).toBe(false);
    expect(readdirSync(join(storage, "machines"))).toEqual([]);
  },
  stepMs,
);

/** A script that removes Shoal completely from a host. */
const takeAway = `pkill -f '^shoal-core init --keep'
while pkill -KILL 'node|shoal-core'; do sleep 0.2; done
for net in /run/shoal/*/* /run/shoal/*; do umount -l $net 2> /dev/null; done
rm -rf /usr/bin/shoal* /usr/sbin/shoal* /usr/lib/shoal /usr/share/shoal /etc/shoal /run/shoal /var/lib/shoal
for link in $(ip -o link | sed -n 's/^[0-9]*: \\([^:@]*\\).*/\\1/p'); do case $link in lo|eth0) ;; *) ip link del $link 2> /dev/null ;; esac; done
nft flush ruleset; ! command -v shoald`;

/** Deploys a stack with the Docker CLI, and requests its page from every machine in the cluster. */
async function answersEverywhere(cluster: string): Promise<void> {
  const members = (await names()).filter((name) => name.startsWith(`${cluster}-`));
  expect(members).toHaveLength(managers + workers);
  const image = await busyboxTar(storage);
  for (const member of members) await docker(member, "import", image, "busybox:latest");
  const file = join(storage, "stack.yaml");
  await writeFile(file, stackText(members.length));
  const first = `${cluster}-m1`;
  await docker(
    first,
    "stack",
    "deploy",
    "--detach",
    "--resolve-image",
    "never",
    "-c",
    file,
    "shop",
  );
  await until(
    "the stack to run",
    async () => {
      const services = await docker(first, "service", "ls", "--format", "{{.Replicas}}");
      return services === `${members.length}/${members.length}` ? true : null;
    },
    stepMs,
  );
  for (const member of members) {
    const address = await machine("ip", member);
    expect(await until(`a page of ${member}`, () => page(address, port), stepMs)).not.toBe("");
  }
}

function stackText(replicas: number): string {
  return `services:
  web:
    image: busybox:latest
    command: ${JSON.stringify(webCommand)}
    ports: ["${port}:80"]
    deploy: {replicas: ${replicas}}
`;
}

/** Runs the Docker CLI against a machine, with the flags from `shoal machine config`. */
async function docker(name: string, ...args: readonly string[]): Promise<string> {
  const words = (await machine("config", name)).split("\n").map((word) => word.replaceAll('"', ""));
  const out = await must("docker", [...words, ...args], {
    env: { DOCKER_CONFIG: join(storage, "docker-config") },
    timeoutMs: stepMs,
  });
  return out.trim();
}

async function removeAll(): Promise<void> {
  const left = await names();
  if (left.length > 0) await machine("rm", "-f", ...left);
}

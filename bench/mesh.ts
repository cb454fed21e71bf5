/**
 * Compares the throughput of the mesh with a plain WireGuard tunnel between the same two machines. Both
 * use the kernel's WireGuard if the host has it, and wireguard-go otherwise.
 */
import { rm, writeFile } from "node:fs/promises";
import { loadavg } from "node:os";
import { join } from "node:path";
import { must, until } from "../cluster-tests/lib/command.ts";
import { runMain } from "../cluster-tests/lib/run-main.ts";
import { Swarm } from "../cluster-tests/lib/swarm.ts";
import { checksOn } from "../cluster-tests/mesh/site.ts";

const rounds = 5;
const seconds = 3;

runMain("bench mesh", async () => {
  const swarm = new Swarm("mbench", 1, 2);
  const [client = "", server = ""] = swarm.workers;
  const ssh = (machine: string, script: string) => swarm.machine("ssh", machine, script);
  await swarm.make("--mesh");
  try {
    await swarm.loadBusybox();
    const checks = checksOn(swarm, swarm.machines);
    await checks.deploy({ hasRoutes: false });
    await openPlainTunnel(swarm, [client, server]);
    const enter = async (node: string) => {
      const container = await checks.container(`web-${node}`, node);
      return `nsenter -n -t ${await swarm.docker(node, "inspect", "-f", "{{.State.Pid}}", container)}`;
    };
    const [inClient, inServer] = [await enter(client), await enter(server)];
    await ssh(server, `iperf3 -s -D; ${inServer} iperf3 -s -D`);
    const lookup = await checks.exec(client, `ping -c 1 tasks.web-${server}`);
    const task = /\(([\d.]+)\)/.exec(lookup)?.[1] ?? "";
    async function measure(prefix: string, address: string): Promise<number> {
      const report = await ssh(client, `${prefix} iperf3 -J -t ${seconds} -c ${address}`);
      return JSON.parse(report).end.sum_received.bits_per_second / 1e6;
    }
    const pathIs = (type: string) =>
      until(
        `a ${type} path`,
        async () => (await checks.pathTypes())[`${client} ${server}`] === type || null,
      );
    const results = {
      plain: [] as number[],
      vxlan: [] as number[],
      direct: [] as number[],
      relayed: [] as number[],
    };
    for (let round = 0; round < rounds; round++) {
      await pathIs("direct");
      results.plain.push(await measure("", "198.18.0.2"));
      results.vxlan.push(await measure("", "198.18.1.2"));
      results.direct.push(await measure(inClient, task));
      await swarm.machine("fault", "--between", `${client},${server}`, "no-udp");
      await pathIs("relayed");
      results.relayed.push(await measure(inClient, task));
      await swarm.machine("heal");
    }
    const median = (values: number[]) =>
      values.toSorted((a, b) => a - b)[Math.floor(rounds / 2)] ?? 0;
    const [{ Implementation: implementation = "" } = {}] = await checks.paths(client);
    process.stdout.write(`${implementation}, load average ${loadavg()[0]?.toFixed(1)}\n`);
    for (const [name, values] of [
      ["A plain tunnel, between the hosts", results.plain],
      ["Plain VXLAN in that tunnel, between the hosts", results.vxlan],
      ["The mesh, between containers", results.direct],
      ["The mesh through a relay, between containers", results.relayed],
    ] as const) {
      const ratio = (median(values) / median(results.plain)).toFixed(2);
      process.stdout.write(`${name}: ${median(values).toFixed(0)} Mbit/s, ratio ${ratio}\n`);
    }
    return 0;
  } finally {
    await swarm.destroy();
    for (const index of [1, 2])
      await rm(`/run/wireguard/${deviceName(index)}.sock`, { force: true });
  }
});

function deviceName(index: number): string {
  return `wg${index}-${process.pid}`;
}

/** The two ends get 198.18.0.1 and 198.18.0.2, and on a VXLAN device 198.18.1.1 and 198.18.1.2. */
async function openPlainTunnel(swarm: Swarm, machines: readonly string[]): Promise<void> {
  const keyFile = (index: number) => join(swarm.storage, `key-${index}`);
  for (const index of [1, 2]) await writeFile(keyFile(index), await must("wg", ["genkey"]));
  for (const [offset, machine] of machines.entries()) {
    const [own, other, device] = [offset + 1, 2 - offset, deviceName(offset + 1)];
    const endpoint = `${await swarm.machine("ip", machines[1 - offset] ?? "")}:51820`;
    const script = `set -e
      ip link add ${device} type wireguard 2> /dev/null || wireguard-go ${device} > /dev/null 2>&1
      wg set ${device} private-key ${keyFile(own)} listen-port 51820 peer $(wg pubkey < ${keyFile(other)}) endpoint ${endpoint} allowed-ips 198.18.0.${other}
      ip address add 198.18.0.${own}/24 dev ${device}
      ip link set ${device} up
      ip link add plain mtu 1370 type vxlan id 1 remote 198.18.0.${other} dstport 8472
      ip address add 198.18.1.${own}/24 dev plain
      ip link set plain up`;
    await swarm.machine("ssh", machine, script);
  }
}

/** Verifies which packets reach machines behind NAT or without IPv4, also under network faults. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { isLong, run, until } from "../lib/command.ts";
import { holdings, leaked } from "../lib/leaks.ts";
import { Swarm } from "../lib/swarm.ts";

/** Responds to TCP and UDP with the sender's address and port. It also sends 1 MB to each client of port 7001. */
const serverScript = `const { createServer } = require("net"), udp = require("dgram").createSocket("udp6");
const show = (address, port) => address.replace("::ffff:", "") + " " + port;
udp.on("message", (_, from) => udp.send(show(from.address, from.port), from.port, from.address));
udp.bind(7000);
createServer((s) => s.on("error", () => {}).end(show(s.remoteAddress, s.remotePort))).listen(7000);
createServer((s) => s.on("error", () => {}).end(Buffer.alloc(1e6))).listen(7001);`;
/** Sends one datagram from port 5000, and prints the response. */
const udpScript = `const udp = require("dgram").createSocket("udp4").bind(5000);
udp.on("message", (data) => { console.log(String(data)); process.exit(); });
udp.send("?", 7000, process.argv[1]);
setTimeout(() => process.exit(1), 1000);`;

describe.runIf(isLong)("machines with --behind", () => {
  const swarm = new Swarm("behind", 1, 0);
  const open = "behind-m1";
  const kinds = ["nat", "random-nat", "ipv6-only"];
  let openAddress: string;

  const inside = (machine: string, script: string) => swarm.machine("ssh", machine, script);
  const serve = async (machine: string) => {
    await inside(machine, `setsid node -e '${serverScript}' < /dev/null > /dev/null 2>&1 &`);
    await until("the server to listen", () => askTcp(machine, "::1"));
  };
  const askTcp = (machine: string, address: string) =>
    inside(machine, `busybox nc -w 1 ${address} 7000 < /dev/null`);
  const askUdp = (machine: string) => inside(machine, `node -e '${udpScript}' ${openAddress}`);
  const ping = (machine: string, bytes: number) =>
    inside(machine, `busybox ping -c 1 -W 1 -s ${bytes - 28} ${openAddress}`);

  beforeAll(async () => {
    await swarm.make();
    for (const kind of kinds) await swarm.machine("create", "--behind", kind, kind);
    openAddress = await swarm.machine("ip", open);
    await serve(open);
  }, 180_000);
  afterEach(async () => {
    await swarm.machine("heal");
  });
  afterAll(async () => {
    await swarm.destroy();
    const none = new Set<string>();
    const empty = { namespaces: none, mounts: none, links: none, cgroups: none, processes: none };
    expect(leaked(empty, await holdings(), swarm.marks)).toEqual([]);
  }, 180_000);

  test("both kinds of NAT hide the same private address, and only one keeps the port", async () => {
    for (const machine of ["nat", "random-nat"]) {
      expect(await inside(machine, "ip -o addr show dev eth0 scope global")).toMatch(
        /^.* 192.168.1.2\/24 .*$/,
      );
    }
    expect(await askUdp("nat")).toBe(`${await swarm.publicAddress("nat")} 5000`);
    const [address, port] = (await askUdp("random-nat")).split(" ");
    expect(address).toBe(await swarm.publicAddress("random-nat"));
    expect(port).not.toBe("5000");
  });

  test("a router drops new connections, except those of the host", async () => {
    await serve("nat");
    const address = await swarm.machine("ip", "nat");
    await expect(askTcp(open, address)).rejects.toThrow("timed out");
    expect((await run("busybox", ["nc", address, "7000"])).out).toMatch(/^10\.77\.\d+\.254 /);
  });

  test("an IPv6-only machine has no IPv4 route, and the host and other machines reach it", async () => {
    await serve("ipv6-only");
    const address = await swarm.machine("ip", "ipv6-only");
    await expect(askTcp("ipv6-only", openAddress)).rejects.toThrow("Network is unreachable");
    expect(await askTcp("ipv6-only", await swarm.ipv6Address(open))).toContain(`${address} `);
    expect(await askTcp(open, address)).toContain(`${await swarm.ipv6Address(open)} `);
    expect((await run("busybox", ["nc", address, "7000"])).out).toContain("::fe ");
  });

  test("new-address also changes the source of an existing flow, and outlasts a restart", async () => {
    const seen = [await askUdp("nat")];
    for (const _ of [1, 2]) {
      await swarm.machine("fault", "nat", "new-address");
      seen.push(await askUdp("nat"));
      expect(seen.at(-1)).toBe(`${await swarm.publicAddress("nat")} 5000`);
    }
    expect(new Set(seen).size).toBe(3);
    await swarm.machine("kill", "nat");
    await swarm.machine("start", "nat");
    expect(await askUdp("nat")).toBe(seen.at(-1));
    await expect(swarm.machine("fault", open, "new-address")).rejects.toThrow("has no router");
  });

  test("no-udp blocks UDP on one link, and lets TCP pass", async () => {
    await swarm.machine("fault", "--between", `nat,${open}`, "no-udp");
    await expect(askUdp("nat")).rejects.toThrow("exit 1");
    expect(await askTcp("nat", openAddress)).toContain(await swarm.publicAddress("nat"));
    expect(await askUdp("random-nat")).toContain(await swarm.publicAddress("random-nat"));
  });

  test("mtu drops larger packets, and lets a stream of small segments pass", async () => {
    const download = () =>
      inside("nat", `timeout 2 busybox nc ${openAddress} 7001 < /dev/null | wc -c`);
    await swarm.machine("fault", "nat", "mtu", "1300");
    await ping("nat", 1300);
    await expect(ping("nat", 1301)).rejects.toThrow("100% packet loss");
    expect(await download()).toBe("0");
    await inside("nat", "ip link set eth0 mtu 1300");
    expect(await download()).toBe("1000000");
  });

  test("a capture on the switch sees the traffic between two machines", async () => {
    const [program, ...args] = swarm.tcpdumpCommand("-c", "1", "icmp");
    let output: string | null = null;
    const capture = run(program, args).then(({ out }) => {
      output = out;
    });
    await until("a captured packet", () => ping("random-nat", 100).then(() => output));
    await capture;
    expect(output).toContain(await swarm.publicAddress("random-nat"));
  });
});

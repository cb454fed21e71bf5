/**
 * Verifies that traffic between nodes is unreadable on an encrypted network and readable on a plain
 * one. Uses two virtual machines whose kernel supports ESP, and QEMU captures all packets of the
 * first. Run it with `script/test vm`. Set VM_KEEP=1 to keep the machines for the next run.
 */
import { mkdir, readFile, rm } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, expect, test } from "vitest";
import { checkout, must, programs, until } from "../lib/command.ts";
import { busyboxTar } from "../lib/swarm.ts";
import { machine, makePackage, stepMs, storage } from "../lib/virtual-machines.ts";

const text = "nobody on the way may read this";

/** Runs a CLI against a machine, with the flags from `shoal machine config`. */
async function runClient(program: string, name: string, args: readonly string[]): Promise<string> {
  const words = (await machine("config", name)).split("\n").map((word) => word.replaceAll('"', ""));
  const env = { DOCKER_CONFIG: join(storage, "docker-config") };
  return (await must(program, [...words, ...args], { env, timeoutMs: stepMs })).trim();
}

const docker = (name: string, ...args: readonly string[]) => runClient("docker", name, args);

beforeAll(async () => {
  await mkdir(storage, { recursive: true });
  const there = (await machine("ls", "-q")).split("\n");
  if (!there.includes("enc-w1")) {
    await makePackage();
    await machine(
      ...["cluster", "create", "enc", "--driver", "qemu", "--managers", "1", "--workers", "1"],
    );
  }
  const image = await busyboxTar(storage);
  for (const name of ["enc-m1", "enc-w1"]) await docker(name, "import", image, "busybox:latest");
}, 2 * stepMs);
afterAll(async () => {
  if (process.env["VM_KEEP"] === undefined) await machine("cluster", "rm", "-y", "enc");
}, stepMs);

test.each([
  ["plain", [], true],
  ["encrypted", ["--opt", "encrypted"], false],
] as const)(
  "packets of a network that is %s",
  async (network, options, isReadable) => {
    const create = ["network", "create", "-d", "overlay", "--attachable", ...options];
    await docker("enc-m1", ...create, network);
    const serve = `echo '${text}' > /www/index.html; exec httpd -f -p 80 -h /www`;
    const server = ["--name", `on-${network}`, "--network", network, "busybox", "sh", "-c", serve];
    await docker("enc-w1", "run", "-d", ...server);
    const file = join(storage, `${network}.pcap`);
    await rm(file, { force: true });
    await writeDown(network, file);
    const format = `{{(index .NetworkSettings.Networks "${network}").IPAddress}}`;
    const address = await docker("enc-w1", "inspect", "--format", format, `on-${network}`);
    const ask = `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 20 ${address} 80`;
    const client = ["run", "--rm", "--network", network, "busybox", "sh", "-c", ask];
    await until(
      "an answer",
      async () => ((await docker("enc-m1", ...client)).includes(text) ? true : null),
      stepMs,
    );
    const packets = await readFile(file);
    expect(packets.length).toBeGreaterThan(1_000);
    expect(packets.includes(text)).toBe(isReadable);
    await docker("enc-w1", "rm", "-f", `on-${network}`);
    await docker("enc-m1", "network", "rm", network);
  },
  2 * stepMs,
);

test(
  "a connection on an encrypted network stays open and unreadable while the mesh replaces IPsec, and back",
  async () => {
    const create = ["network", "create", "-d", "overlay", "--attachable", "--opt", "encrypted"];
    await docker("enc-m1", ...create, "switched");
    const start = (node: string, name: string, script: string) =>
      docker(
        node,
        "run",
        "-d",
        "--name",
        name,
        "--network",
        "switched",
        "busybox",
        "sh",
        "-c",
        script,
      );
    await start("enc-w1", "sender", `while echo '${text}'; do usleep 100000; done | nc -l -p 80`);
    const file = join(storage, "switched.pcap");
    await rm(file, { force: true });
    await writeDown("switched", file);
    // The sender accepts one connection, so no line arrives after it breaks.
    await start("enc-m1", "receiver", "while :; do sleep 1d | nc sender 80; done");
    const countLines = async () => (await docker("enc-m1", "logs", "receiver")).split(text).length;
    const linesArrive = async () => {
      const before = await countLines();
      await until("more lines", async () => (await countLines()) > before + 10 || null, 120_000);
    };
    const usesIpsec = async () => (await machine("ssh", "enc-m1", "ip xfrm state")).includes("esp");
    await linesArrive();
    for (const state of ["on", "off"]) {
      await runClient(join(programs, "shoal"), "enc-m1", ["swarm", "update", "--mesh", state]);
      await linesArrive();
      expect(await usesIpsec()).toBe(state === "off");
    }
    const packets = await readFile(file);
    expect(packets.length).toBeGreaterThan((await countLines()) * text.length);
    expect(packets.includes(text)).toBe(false);
    await docker("enc-m1", "rm", "-f", "receiver");
    await docker("enc-w1", "rm", "-f", "sender");
    await docker("enc-m1", "network", "rm", "switched");
  },
  2 * stepMs,
);

test(
  "the native core's encryption test passes on this kernel",
  async () => {
    const build = ["test", "--profile", "tested", "--locked", "-p", "shoal-net"];
    const which = ["--test", "encryption", "--no-run", "--message-format", "json"];
    const manifest = ["--manifest-path", join(checkout, "native/Cargo.toml")];
    const told = await must("cargo", [...build, ...manifest, ...which], { timeoutMs: stepMs });
    const program = /"executable":"([^"]+\/encryption-[^"]+)"/.exec(told)?.[1] ?? "";
    await machine("scp", program, "enc-w1:/root/encryption");
    const said = await machine("ssh", "enc-w1", "/root/encryption --nocapture 2>&1");
    expect(said).toContain("1 passed");
    expect(said).not.toContain("SKIPPED");
  },
  2 * stepMs,
);

/** Makes QEMU start capturing the packets of the manager's network interface to a file. */
async function writeDown(id: string, file: string): Promise<void> {
  const socket = connect(join(storage, "machines/enc-m1/qemu.sock"));
  const commands = [
    { execute: "qmp_capabilities" },
    {
      execute: "object-add",
      arguments: { "qom-type": "filter-dump", id, netdev: "net0", file, maxlen: 65_536 },
    },
  ];
  for await (const line of createInterface(socket)) {
    const { error } = JSON.parse(line) as { readonly error?: { readonly desc: string } };
    if (error !== undefined) throw new Error(`writing down packets: ${error.desc}`);
    const next = commands.shift();
    if (next === undefined) break;
    socket.write(`${JSON.stringify(next)}\n`);
  }
  socket.destroy();
}

/**
 * Verifies that `shoal doctor` finds real host problems and that its suggested commands fix them.
 * Runs on one node, before and after its daemon starts.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { isLong, must, programs } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

interface Check {
  readonly Check: string;
  readonly Status: string;
  readonly Message: string;
  readonly Commands: readonly string[];
}

const sharedAddress = "10.199.0.200";
let node: LoneNode;
const shoal = join(programs, "shoal");

beforeAll(async () => {
  node = await LoneNode.create("doctor");
});
afterAll(async () => {
  await node?.destroy();
});

async function doctor(...flags: string[]) {
  const { code, out } = await node.tryInside(shoal, "doctor", "--format", "json", ...flags);
  const checks = JSON.parse(out) as readonly Check[];
  expect(code).toBe(checks.some(({ Status }) => Status === "failed") ? 1 : 0);
  return (name: string) => checks.find(({ Check }) => Check === name);
}

test("reports a firewall and an address clash without a daemon, and recognizes the daemon later", async () => {
  await node.inside(
    "nft",
    "table inet host { chain routed { type filter hook forward priority 0; policy drop; }; }",
  );
  const rules = await node.inside("nft", "list", "ruleset");
  const before = await doctor("--data-root", node.dataRoot);
  expect(before("firewall forward")?.Status).toBe("failed");
  expect(before("tcp 2377")?.Message).toBe("The address is free.");
  expect(before("swarm address pool")?.Commands.join()).toContain("--default-addr-pool");
  expect(await node.inside("nft", "list", "ruleset")).toBe(rules);
  expect(await node.inside("ls", "-A", node.dataRoot)).toBe("");

  await node.inside("sh", "-ec", before("firewall forward")?.Commands.join("\n") ?? "");
  await node.start();
  await node.init();
  const after = await doctor();
  expect(after("firewall forward")?.Status).toBe("ok");
  expect(after("tcp 2377")?.Message).toBe("Shoal listens here.");
  expect(after(node.socket)?.Message).toBe("Shoal listens here.");
  expect(after("data root")?.Message).toContain(node.dataRoot);
});

test.skipIf(!isLong)(
  "a frozen core is restarted, a frozen daemon is reported, and containers survive both",
  async () => {
    await node.loadBusybox();
    await node.docker("run", "-d", "--name=kept", "--stop-signal=KILL", "busybox", "sleep", "1d");
    const state = () => node.docker("inspect", "-f", "{{.State.Pid}} {{.State.Status}}", "kept");
    const before = await state();
    const cores = () => node.processes("[^ ]*shoal-core serve .*");
    const [frozen = ""] = await cores();
    await node.inside("kill", "-STOP", frozen);
    await expect.poll(cores, { timeout: 60_000, interval: 1_000 }).not.toContain(frozen);
    expect(await node.docker("exec", "kept", "echo", "up")).toBe("up");
    expect((await doctor())("daemon")?.Status).toBe("ok");

    await node.signal("STOP");
    const finding = (await doctor())("daemon");
    expect(finding?.Status).toBe("failed");
    await node.inside("sh", "-ec", finding?.Commands.join("\n") ?? "");
    await node.signal("CONT");
    await expect.poll(() => node.exitCode, { timeout: 10_000 }).not.toBeNull();
    await node.start();
    expect(await state()).toBe(before);
  },
  180_000,
);

test("warns about an old restic, and accepts the host's own programs", async () => {
  const installed = await doctor();
  for (const name of ["rsync", "restic", "HAProxy", "util-linux"])
    expect(installed(name)?.Status).toBe("ok");
  const script = "#!/bin/sh\necho restic 0.12.1 compiled with go1.18.1\n";
  await writeFile(join(node.folder, "restic"), script, { mode: 0o755 });
  const path = `PATH=${node.folder}:${process.env["PATH"]}`;
  const { out } = await node.tryInside("env", path, shoal, "doctor");
  expect(out).toContain("restic 0.12.1 is older than 0.14.");
});

test.each([
  [["doctor", "--format", "yaml"], "the only supported format is json"],
  [["-H", "unix:///nonexistent.sock", "doctor"], "checks only the host on which it runs"],
])("refuses %j", async (words, message) => {
  const { code, err } = await node.tryInside(shoal, ...words);
  expect(code).toBe(1);
  expect(err).toContain(message);
});

/** Returns what the HTTP proxy has on the host. */
async function listProxyTraces(): Promise<readonly string[]> {
  const checks = {
    process: "pgrep -u 60800 haproxy",
    port: "ss -Hltn 'sport = :443' | grep -q .",
    rule: "nft list ruleset | grep -qE 'tcp \\. 443\\b'",
    key: `grep -rqs 'PRIVATE KEY' ${node.execRoot}/secrets`,
    address: `ip address | grep -q ${sharedAddress}`,
  };
  const script = Object.entries(checks).map(
    ([name, check]) => `${check} > /dev/null && echo ${name}`,
  );
  return (await node.tryInside("sh", "-c", script.join("\n"))).out.split("\n").filter(Boolean);
}

const untilProxyRuns = () =>
  expect
    .poll(listProxyTraces, { timeout: 30_000 })
    .toEqual(["process", "port", "rule", "key", "address"]);
const shoald = (flag: string) => node.tryInside(node.program, "--exec-root", node.execRoot, flag);

test("reports a taken port of the HTTP proxy, which can be removed without the daemon", async () => {
  const listen = `require("net").createServer().listen(443, () => console.log("up")); process.stdin.resume().on("end", process.exit)`;
  const rival = spawn("nsenter", node.enter(process.execPath, "-e", listen));
  await once(rival.stdout, "data");
  const settings = ["--http-dashboard", "dashboard.test", "--http-address", sharedAddress];
  await node.inside(shoal, "-H", `unix://${node.socket}`, "swarm", "update", ...settings);
  await expect
    .poll(async () => (await doctor())("http proxy")?.Message, { timeout: 30_000 })
    .toContain("port 443 cannot be opened: another program listens on it");
  rival.stdin.end();
  await untilProxyRuns();

  expect((await shoald("--remove-http-proxy")).err).toContain("needs a stopped daemon");
  await node.stop();
  await untilProxyRuns();
  expect(await shoald("--remove-http-proxy")).toMatchObject({ code: 0 });
  expect(await listProxyTraces()).toEqual([]);
});

test.skipIf(!isLong)(
  "the next daemon starts the proxy again, and a host shutdown without a daemon removes it",
  async () => {
    await node.start();
    await untilProxyRuns();
    await node.stop("KILL");
    expect(await shoald("--host-shutdown")).toMatchObject({ code: 0 });
    expect(await listProxyTraces()).toEqual([]);
  },
  90_000,
);

test.runIf(isLong)(
  "warns about VXLAN on a public address until the firewall restricts it",
  async () => {
    await node.destroy();
    node = await LoneNode.create("exposed");
    await node.start();
    await node.init();
    const exposure = async () => (await doctor())("VXLAN exposure");
    expect((await exposure())?.Status).toBe("ok");
    await node.inside("ip", "address", "add", "203.0.113.5/32", "dev", "lo");
    expect(await exposure()).toMatchObject({
      Status: "warning",
      Message: "UDP 4789 is open on the public address 203.0.113.5, and the mesh is off.",
    });
    const rule = "iptables -I INPUT ! -s 10.199.0.0/24 -p udp --dport 4789 -j DROP";
    await node.inside("sh", "-ec", rule);
    expect((await exposure())?.Status).toBe("ok");
    expect((await doctor())("WireGuard")?.Status).toBe("ok");
    await node.inside("iptables", "-F", "INPUT");
    expect(JSON.stringify(await exposure())).toContain("shoal swarm update --mesh on");
    const env = { DOCKER_HOST: `unix://${node.socket}` };
    await must(join(programs, "shoal"), ["swarm", "update", "--mesh", "on"], { env });
    expect((await exposure())?.Status).toBe("ok");
  },
  60_000,
);

/**
 * Verifies that dockerd's network and container settings take effect on a real kernel, and that
 * changing them does not affect running containers.
 */
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;

const settings = {
  bip: "10.91.0.254/24",
  "fixed-cidr": "10.91.0.64/26",
  mtu: 1400,
  ipv6: true,
  "fixed-cidr-v6": "fd00:91::/64",
  ip: "10.199.0.1",
  dns: ["10.199.0.1"],
  "dns-search": ["corp.example"],
  "dns-opts": ["timeout:1"],
  "host-gateway-ip": "10.199.0.1",
  "default-shm-size": "8M",
  "no-new-privileges": true,
  "default-network-opts": {
    bridge: { "com.docker.network.driver.mtu": "1300", "com.docker.network.enable_ipv6": "true" },
  },
  experimental: true,
  "exec-opts": ["native.cgroupdriver=systemd"],
};

async function restart(content: object): Promise<void> {
  const path = join(node.folder, "daemon.json");
  await writeFile(path, JSON.stringify(content));
  await node.stop();
  await node.start("--config-file", path);
}
const run = (options: readonly string[], script: string) =>
  node.docker("run", "--rm", ...options, "busybox", "busybox", "sh", "-c", script);
const exec = (name: string, script: string) =>
  node.docker("exec", name, "busybox", "sh", "-c", script);
const ping = (address: string) =>
  `busybox ping -c1 -W1 ${address} >/dev/null && echo yes || echo no`;
const addressOf = (name: string, field = "IPAddress") =>
  node.docker("inspect", "-f", `{{.NetworkSettings.Networks.bridge.${field}}}`, name);
const server = ["busybox", "busybox", "httpd", "-f", "-h", "/etc"];
const download = (address: string) =>
  node.tryInside("curl", "-fsS", "--noproxy", "*", "-m2", `http://${address}/hostname`);

beforeAll(async () => {
  node = await LoneNode.create("settings");
  await node.inside("mount", "-t", "tmpfs", "none", "/run");
  await restart(settings);
  await node.loadBusybox();
  await node.docker("run", "-d", "--name", "web", "-p", "8080:80", ...server);
  await node.docker("network", "create", "custom");
}, 60_000);
afterAll(async () => {
  await node?.destroy();
});

test.each([
  ["bip", [], "busybox ip route", /default via 10\.91\.0\.254 /],
  ["fixed-cidr", [], "busybox ip -4 address show eth0", /inet 10\.91\.0\.6[4-9]\/24/],
  ["fixed-cidr-v6", [], "busybox ip -6 address show eth0", /inet6 fd00:91::4.\/64/],
  ["mtu", [], "cat /sys/class/net/eth0/mtu", /^1400$/],
  [
    "dns",
    [],
    "cat /etc/resolv.conf",
    /^nameserver 10.199.0.1\nsearch corp.example\noptions timeout:1$/,
  ],
  [
    "a container's --dns",
    ["--dns", "10.199.0.9"],
    "cat /etc/resolv.conf",
    /^nameserver 10.199.0.9\nsearch corp/,
  ],
  ["host-gateway-ip", ["--add-host", "h:host-gateway"], "cat /etc/hosts", /^10.199.0.1\th$/m],
  ["default-shm-size", [], "grep /dev/shm /proc/mounts", /size=8192k/],
  ["a container's --shm-size", ["--shm-size", "4m"], "grep /dev/shm /proc/mounts", /size=4096k/],
  ["no-new-privileges", [], "grep NoNewPrivs /proc/self/status", /1$/],
  [
    "a container's no-new-privileges=false",
    ["--security-opt", "no-new-privileges=false"],
    "grep NoNewPrivs /proc/self/status",
    /0$/,
  ],
  [
    "default-network-opts",
    ["--network", "custom"],
    "busybox ip address show eth0",
    /mtu 1300.*inet6 fd/s,
  ],
])("%s takes effect", async (_, options, script, expected) => {
  expect(await run(options, script)).toMatch(expected);
});

test("the log names a setting that has no effect", () => {
  expect(node.output).toContain('The setting \\"experimental\\" has no effect');
});

test("docker info warns about a setting under which dockerd would behave differently", async () => {
  expect(await node.docker("info", "-f", "{{.Warnings}}")).toContain("cgroupdriver=systemd has no");
});

test("cAdvisor finds the mount ID of a container", async () => {
  const id = await node.docker("inspect", "-f", "{{.Id}}", "web");
  const path = join(node.dataRoot, "image/overlay2/layerdb/mounts", id, "mount-id");
  expect(await node.inside("cat", path)).toBe(id);
});

test.each(["blocking", "non-blocking"])("journald gets each line in %s mode", async (mode) => {
  const socket = "/run/systemd/journal/socket";
  const options = [
    "--log-driver",
    "journald",
    "--log-opt",
    `mode=${mode}`,
    "--log-opt",
    "tag={{.Hostname}}",
  ];
  await node.inside("rm", "-f", socket);
  await expect(run(options, "true")).rejects.toThrow("journald is not enabled on this host");
  await node.inside("mkdir", "-p", dirname(socket));
  // Node.js has no Unix datagram sockets. This prints one entry as NAME=VALUE lines.
  const journal = String.raw`use Socket; alarm 20; socket(S, AF_UNIX, SOCK_DGRAM, 0); bind(S, pack_sockaddr_un(shift));
    recv(S, $entry, 65536, 0); $entry =~ s/\n.\0{7}/=/gs; print $entry`;
  const entry = node.inside("perl", "-e", journal, socket);
  await until(
    "the socket",
    async () => (await node.tryInside("test", "-S", socket)).code === 0 || null,
  );
  await run(options, "echo hello >&2");
  expect((await entry).split("\n")).toEqual(
    expect.arrayContaining([
      "MESSAGE=hello",
      "PRIORITY=3",
      `SYSLOG_IDENTIFIER=${await node.inside("hostname")}`,
      expect.stringMatching(/^SYSLOG_TIMESTAMP=2/),
    ]),
  );
});

test("network inspect shows the configured addresses", async () => {
  expect(await node.get("/networks/bridge")).toMatchObject({
    EnableIPv6: true,
    IPAM: {
      Config: [
        { Subnet: "10.91.0.0/24", IPRange: "10.91.0.64/26", Gateway: "10.91.0.254" },
        { Subnet: "fd00:91::/64" },
      ],
    },
  });
});

test("containers reach each other over IPv6", async () => {
  expect(await run([], ping(await addressOf("web", "GlobalIPv6Address")))).toBe("yes");
});

test("a published port listens only on the address of the ip setting", async () => {
  expect(await node.docker("port", "web")).toBe("80/tcp -> 10.199.0.1:8080");
  expect((await download("10.199.0.1:8080")).code).toBe(0);
  expect((await download("127.0.0.1:8080")).code).not.toBe(0);
});

test("tasks get the same defaults", async () => {
  await node.init();
  await node.docker(
    ...["service", "create", "-d", "--no-resolve-image", "--name", "task", "--stop-signal", "KILL"],
    ...["--publish", "mode=host,published=8081,target=80", ...server],
  );
  await node.converged("task", 1);
  const id = await node.docker("ps", "-qf", "name=task");
  const script =
    "grep /dev/shm /proc/mounts; grep NoNewPrivs /proc/self/status; cat /etc/resolv.conf";
  expect(await exec(id, script)).toMatch(/size=8192k.*NoNewPrivs:\t1.*nameserver 10.199.0.1/s);
  expect((await download("10.199.0.1:8081")).code).toBe(0);
  expect((await download("127.0.0.1:8081")).code).not.toBe(0);
  await node.docker("swarm", "leave", "--force");
});

test("changed bridge settings wait until the running containers have stopped", async () => {
  const changed = { bip: "10.92.0.1/24", icc: false };
  const state = () => node.docker("inspect", "-f", "{{.State.Pid}} {{.State.Status}}", "web");
  const [before, address] = [await state(), await addressOf("web")];

  await restart(changed);
  expect(await run([], `${ping(address)}; busybox ip route`)).toMatch(
    /^yes\ndefault via 10.91.0.254 /,
  );
  expect(await state()).toBe(before);
  expect(await exec("web", ping(node.address))).toBe("yes");
  expect((await download("10.199.0.1:8080")).code).toBe(0);
  expect((await node.call("GET", "/info")).text).toContain("keeps its previous settings");

  await node.docker("kill", "web");
  await until("the default bridge to lose its last port", async () =>
    (await node.inside("ip", "-o", "link", "show", "master", "docker0")) === "" ? true : null,
  );
  await restart(changed);
  await node.docker("start", "web");
  expect(await addressOf("web")).toMatch(/^10\.92\.0\./);
  expect(await run([], ping(await addressOf("web")))).toBe("no");
  expect(await exec("web", ping(node.address))).toBe("yes");
  expect((await node.call("GET", "/info")).text).not.toContain("keeps its previous settings");
}, 60_000);

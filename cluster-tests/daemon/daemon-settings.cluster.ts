/**
 * Verifies that dockerd's network and container settings take effect on a real kernel, and that
 * changing them does not affect running containers.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { must, programs, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;

const runc = "/usr/sbin/runc";
const hasRunc = existsSync(runc);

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
  runtimes: { other: { path: runc }, missing: { path: "/no/runtime" } },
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
});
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

test("host-gateway has both gateways of the bridge by default", async () => {
  await restart({ ...settings, "host-gateway-ip": undefined });
  const entries = await run(["--add-host", "h:host-gateway"], "grep -w h /etc/hosts");
  expect(entries).toBe("10.91.0.254\th\nfd00:91::fe\th");
});

test("a signal right after the first response stops the daemon cleanly", async () => {
  await restart(settings);
  await node.stop();
  expect(node.exitCode).toBe(0);
  await restart(settings);
});

test("a published port listens only on the address of the ip setting", async () => {
  expect(await node.docker("port", "web")).toBe("80/tcp -> 10.199.0.1:8080");
  expect((await download("10.199.0.1:8080")).code).toBe(0);
  expect((await download("127.0.0.1:8080")).code).not.toBe(0);
});

test.skipIf(!hasRunc)(
  "another runtime runs a container, which survives the daemon and the core",
  async () => {
    const state = (format: string) => node.docker("inspect", "-f", format, "other");
    await node.docker(
      ...["run", "-d", "--name=other", "--runtime=other", "--cap-drop=ALL", "busybox", "sh", "-c"],
      "trap 'exit 7' TERM; echo up; sleep 1d & wait",
    );
    const pid = await state("{{.State.Pid}}");
    expect(
      await node.inside("sh", "-c", `cat ${node.execRoot}/core/.bundle-*/state/*/state.json`),
    ).toContain(`"init_process_pid":${pid},`);
    await node.inside("kill", "-9", ...(await node.processes("[^ ]*shoal-core serve .*")));
    await restart(settings);
    expect(await state("{{.State.Pid}} {{.HostConfig.Runtime}}")).toBe(`${pid} other`);
    expect(await exec("other", "grep -E 'CapBnd|Seccomp:' /proc/1/status")).toMatch(/\t0+\n.*\t2$/);
    expect(await node.docker("exec", "-t", "other", "tty")).toBe("/dev/pts/0");
    await node.docker("update", "--memory=32m", "--memory-swap=32m", "other");
    expect(await node.get("/containers/other/stats?stream=0&one-shot=1")).toMatchObject({
      memory_stats: { limit: 32 * 1024 ** 2 },
    });
    expect((await node.dockerRun("exec", "other", "tail", "/dev/zero")).code).toBe(137);
    await node.docker("pause", "other");
    await node.docker("stop", "other");
    expect(await state("{{.State.ExitCode}} {{.State.OOMKilled}}")).toBe("7 true");
    expect(await node.docker("logs", "other")).toBe("up");
    await node.docker("rm", "other");
    await expect(run(["--runtime=missing"], "true")).rejects.toThrow('cannot run "/no/runtime"');
    expect(await node.inside("cat", "/proc/mounts")).not.toContain(".bundle-");
  },
);

test("a mounted image is read-only, and cannot be removed while a container has it", async () => {
  const mount = "--mount=type=image,source=data,target=/d,image-subpath=sub";
  await node.docker("run", "--name=writer", "busybox", "sh", "-c", "mkdir /sub; echo one >/sub/f");
  await node.docker("commit", "writer", "data");
  await node.docker("rm", "writer");
  await node.docker(
    "create",
    "--name=reader",
    mount,
    "busybox",
    "sh",
    "-c",
    "cat /d/f; ! touch /d/g",
  );
  expect(await node.docker("start", "-a", "reader")).toBe("one");
  expect(await node.docker("cp", "reader:/d/f", "-")).toContain("one\n");
  await expect(node.docker("rmi", "data")).rejects.toThrow("is using its referenced image");
  await node.docker("rm", "reader");
  await expect(run([`${mount}/no`], "true")).rejects.toThrow(
    "cannot access path sub/no in image data",
  );
  expect(await node.inside("cat", "/proc/mounts")).not.toContain("image-mounts");
});

test.skipIf(!hasRunc)(
  "a stack's tasks get a runtime, an image mount and one GPU each",
  async () => {
    const gpu = (name: string, hostPath: string) => ({
      name,
      containerEdits: { deviceNodes: [{ path: `/dev/gpu-${name}`, hostPath }] },
    });
    const hook = {
      hookName: "createContainer",
      path: "/bin/sh",
      args: ["sh", "-c", "echo >hooked"],
    };
    const devices = [gpu("a", "/dev/null"), gpu("b", "/dev/zero")];
    const cdi = {
      cdiVersion: "0.5.0",
      kind: "nvidia.com/gpu",
      containerEdits: { hooks: [hook] },
      devices,
    };
    await node.inside(
      "sh",
      "-c",
      `mkdir /run/cdi; echo '${JSON.stringify(cdi)}' >/run/cdi/gpu.json`,
    );
    expect(await run(["--gpus=1"], "ls /dev/gpu* /hooked")).toBe("/dev/gpu-a\n/hooked");
    const service = {
      image: "busybox",
      command: ["sleep", "1d"],
      stop_signal: "KILL",
      runtime: "other",
      gpus: [{ count: 1 }],
      volumes: [{ type: "image", source: "busybox", target: "/d" }],
      deploy: { replicas: 3 },
    };
    const file = join(node.folder, "stack.yml");
    await writeFile(file, JSON.stringify({ services: { train: service } }));
    await node.init();
    const shoal = (...args: string[]) =>
      must(join(programs, "shoal"), ["-H", `unix://${node.socket}`, ...args]);
    await shoal("stack", "deploy", "-d", "--resolve-image=never", "-c", file, "ml");
    await node.converged("ml_train", 2);
    const ids = (await node.docker("ps", "-qf", "name=ml_train")).split("\n");
    const seen = await Promise.all(ids.map((id) => exec(id, "echo /dev/gpu* /d/bin/busy*")));
    expect(seen.toSorted()).toEqual(["/dev/gpu-a /d/bin/busybox", "/dev/gpu-b /d/bin/busybox"]);
    expect(await node.docker("inspect", "-f", "{{.HostConfig.Runtime}}", ...ids)).toBe(
      "other\nother",
    );
    expect(await shoal("service", "explain", "-v", "ml_train")).toContain("0 of 2 are free");

    const late = { ...service, runtime: "late", gpus: undefined, deploy: undefined };
    await writeFile(file, JSON.stringify({ services: { late } }));
    await shoal("stack", "deploy", "-d", "--resolve-image=never", "-c", file, "ml");
    await expect
      .poll(() => shoal("service", "explain", "-v", "ml_late"), { timeout: 15_000 })
      .toContain('add it to "runtimes" in daemon.json and restart the daemon');
    await restart({ ...settings, runtimes: { ...settings.runtimes, late: { path: runc } } });
    await node.converged("ml_late", 1);
    await node.docker("swarm", "leave", "--force");
  },
);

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
});

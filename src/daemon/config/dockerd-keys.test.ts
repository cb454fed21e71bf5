/**
 * Tests that each dockerd setting either works, is logged as having no effect, or is rejected with
 * a remedy, and that the manual lists them all.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type Config, parseConfig } from "./config.ts";
import { dockerdKeys } from "./dockerd-keys.ts";
import { settingKeys } from "./settings.ts";

const folder = mkdtempSync(join(tmpdir(), "shoal-keys-"));
afterAll(() => rmSync(folder, { recursive: true }));

function parse(content: object, ...flags: string[]): Config {
  const path = join(folder, "daemon.json");
  writeFileSync(path, JSON.stringify(content));
  const config = parseConfig(["--config-file", path, ...flags]);
  if (typeof config === "string") throw new Error(`expected a configuration, got ${config}`);
  return config;
}

test.each([
  ["experimental", true],
  ["features", { buildkit: true }],
  ["builder", { gc: { enabled: true, policy: [{ all: true }] } }],
  ["firewall-backend", "nftables"],
  ["min-api-version", "1.24"],
  ["default-stop-timeout", 10],
  ["nri-opts", { enable: false }],
  ["userland-proxy-path", "/usr/bin/docker-proxy"],
  ["storage-opts", ["overlay2.override_kernel_check=true"]],
  ["fixed-cidr-v6", "fd00::/64"],
])("%s: %j is accepted with a log message", (key, value) => {
  expect(parse({ [key]: value })).toMatchObject({
    notices: [expect.stringContaining(`"${key}" has no effect`)],
    warnings: [],
  });
});

test.each([
  ["exec-opts", ["native.cgroupdriver=systemd"], "native.cgroupdriver=systemd"],
  ["runtimes", { kata: { runtimeType: "io.containerd.kata.v2" } }, "kata"],
  ["default-runtime", "crun", "crun"],
  ["storage-driver", "btrfs", "btrfs"],
  ["min-api-version", "1.44", "1.44"],
  ["live-restore", false, "false"],
  ["log-format", "text", "text"],
  ["max-download-attempts", 10, "10"],
])("%s: %j is accepted with a warning in docker info", (key, value, shown) => {
  expect(parse({ [key]: value }).warnings).toEqual([
    expect.stringContaining(`"${key}": ${shown} has no effect`),
  ]);
});

test("the userland proxy is turned on, turned off, or left to the default", () => {
  expect(parse({}).userlandProxy).toBeNull();
  expect(parse({ "userland-proxy": true })).toMatchObject({ userlandProxy: true, notices: [] });
  expect(parse({ "userland-proxy": false })).toMatchObject({ userlandProxy: false, notices: [] });
});

test("the nvidia runtime and the upload limit take effect", () => {
  const runtimes = { nvidia: { path: "nvidia-container-runtime" } };
  expect(parse({ runtimes, "max-concurrent-uploads": 2 })).toMatchObject({
    containerDefaults: { nvidiaRuntime: "available" },
    maxConcurrentUploads: 2,
    notices: [],
    warnings: [expect.stringContaining("nvidia-ctk cdi generate")],
  });
  const { containerDefaults } = parse({ runtimes, "default-runtime": "nvidia" });
  expect(containerDefaults.nvidiaRuntime).toBe("default");
});

test.each([
  [{ "ip-masq": false }, '"ip-masq": false is not supported, only true. Shoal always'],
  [{ "default-runtime": "runsc" }, "specified default runtime 'runsc' does not exist"],
  [{ "storage-opts": ["overlay2.size=10G"] }, "To limit disk usage"],
  [{ "exec-opts": ["native.cgroupdriver=other"] }, "is not supported"],
  [{ "log-driver": "awslogs" }, "syslog or none"],
  [{ "log-driver": "journald", "log-opts": { "max-size": "1m" } }, "for journald log driver"],
  [{ features: { cdi: false } }, '"features": cdi=false is not supported'],
  [{ builder: { entitlements: { "network-host": false } } }, "Remove the entitlement"],
  [{ rootless: true, "init-path": "/init" }, /"init-path".*\n"rootless"/],
  [{ "nri-opts": { enable: true } }, "does not run Node Resource Interface"],
  [{ "default-stop-timeout": 60 }, "--stop-timeout"],
  [{ "bridge-accept-fwmark": "1" }, "publish the ports"],
  [{ features: true }, "features must be an object, not true"],
  [{ bip: "10.1.0.0/24" }, "such as 10.1.0.1/24"],
  [{ bip: "10.1.0.1" }, 'invalid bip "10.1.0.1"'],
  [{ bip: "10.1.0.1/24", "fixed-cidr": "10.2.0.0/25" }, "within the subnet of bip"],
  [{ bridge: "br0", bip: "10.1.0.1/24" }, "-b & --bip, mutually exclusive"],
  [{ bridge: "none", bip6: "fd00::1/64" }, "-b & --bip6, mutually exclusive"],
  [{ bridge: "br+" }, 'invalid bridge "br+"'],
  [{ "default-gateway": "fd00::1" }, "use an IPv4 address"],
  [{ ipv6: true, "default-gateway-v6": "10.0.0.1" }, "use an IPv6 address"],
  [{ ipv6: true, bip6: "fd00::1/64", "fixed-cidr-v6": "fd01::/64" }, "the subnet of bip6"],
  [{ mtu: 1000, ipv6: true }, "from 1280 to 65535"],
  [{ ipv6: true, "fixed-cidr-v6": "10.0.0.0/8" }, "invalid fixed-cidr-v6"],
  [{ ip: "::1" }, "must be an IPv4 address; give an IPv6 address with each --publish"],
  [{ dns: ["dns.example"] }, 'invalid dns "dns.example"'],
  [{ "dns-search": ["a\nnameserver 10.0.0.1"] }, "single word"],
  [{ "host-gateway-ips": ["10.0.0.1", "10.0.0.2"] }, "at most one IPv4"],
  [{ "default-shm-size": "large" }, "such as 64M"],
  [{ "default-network-opts": { overlay: { encrypted: "" } } }, "only the bridge driver"],
  [{ "default-network-opts": { bridge: { mtu: "1400" } } }, "option mtu is not supported"],
])("rejects %j", (content, message) => {
  expect(() => parse(content)).toThrow(message);
});

test("flags are equivalent to configuration keys", () => {
  const mtu = "com.docker.network.driver.mtu";
  const fromFile = parse({
    bip: "10.1.0.1/24",
    icc: false,
    "selinux-enabled": true,
    "userns-remap": "default",
    dns: ["10.0.0.1", "10.0.0.2"],
    "dns-opts": ["ndots:2"],
    "host-gateway-ip": "10.0.0.3",
    "default-shm-size": 1024 ** 3,
    "default-network-opts": { bridge: { [mtu]: "1400" } },
    containerd: "/run/containerd.sock",
  });
  const flags = `--bip 10.1.0.1/24 --icc=false --selinux-enabled --userns-remap default --dns 10.0.0.1,10.0.0.2 --dns-opt ndots:2 --host-gateway-ip 10.0.0.3 --default-shm-size 1g --default-network-opt bridge=${mtu}=1400 --containerd=/run/containerd.sock`;
  expect(parse({}, ...flags.split(" "))).toEqual(fromFile);
  expect(() => parse({}, "--ip-masq=false")).toThrow("--ip-masq: false is not supported");
});

test('"iptables": false is accepted with a log message about published ports', () => {
  expect(parse({ iptables: false }, "--ip-forward-no-drop")).toMatchObject({
    firewall: { iptables: false, ip6tables: true, ipForward: true, ipForwardNoDrop: true },
    notices: [expect.stringContaining("only rules for forwarded traffic protect them")],
  });
});

const manual = readFileSync(new URL("../../../docs/reference/daemon.md", import.meta.url), "utf8");

test("the manual lists every key", () => {
  expect(settingKeys.filter((key) => !manual.includes(`\`${key}\``))).toEqual([]);
});

test.each(dockerdKeys)("the manual lists the accepted values of $key", ({ accepts, key }) => {
  const [, section = ""] = manual.split("## Unsupported dockerd settings\n");
  const row = section.split("\n").find((line) => line.split("|")[1]?.includes(`\`${key}\``));
  expect(row).toBeDefined();
  if (typeof accepts === "function") return;
  for (const value of accepts) expect(row).toContain(`\`${JSON.stringify(value)}\``);
});

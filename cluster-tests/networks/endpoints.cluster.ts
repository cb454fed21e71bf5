/**
 * Verifies that network and endpoint options take effect on a real kernel, for containers and
 * tasks. Uses a single-node swarm and containers that report what they observe.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

const ifname = "driver-opt=com.docker.network.endpoint.ifname";
const sysctls = "driver-opt=com.docker.network.endpoint.sysctls";
const noIpv6 = "--sysctl net.ipv6.conf.all.disable_ipv6=1";
const martians = (name: string) => `cat /proc/sys/net/ipv4/conf/${name}/log_martians`;

let node: LoneNode;
/**
 * Runs the Docker CLI with the space-separated `words`, followed by the unsplit arguments in
 * `rest`.
 */
const docker = (words: string, ...rest: string[]) => node.docker(...words.split(" "), ...rest);
const sleeper = (name: string, options: string) =>
  docker(`run -d --name ${name} ${options} busybox sleep 1d`);
const exec = (name: string, script: string) => docker(`exec ${name} sh -c`, script);
const inspect = (name: string, format: string) => docker("inspect -f", format, name);

async function refusal(words: string, ...rest: string[]): Promise<string> {
  const { code, err } = await node.dockerRun(...words.split(" "), ...rest);
  expect(code).toBeGreaterThan(0);
  return err;
}

beforeAll(async () => {
  node = await LoneNode.create("endpoints");
  await node.start();
  await node.loadBusybox();
  await node.init();
  await docker("network create --subnet 172.31.9.0/24 lan");
  await docker("network create --ipv6 --subnet fd00:6::/64 six");
  await docker("network create --internal closed");
  await docker("network create -d macvlan vlan");
  await docker("network create -d overlay --attachable --ipv6 over");
});
afterAll(async () => {
  await node?.destroy();
});

describe("endpoint options", () => {
  test.each([
    [`--network name=lan,${ifname}=lan0`, "ls /sys/class/net", /^lan0\s+lo$/],
    [`--network name=over,${ifname}=wan0`, "ls /sys/class/net", /^eth0\s+lo\s+wan0$/],
    [
      `--network name=vlan,${ifname}=m0,${sysctls}=net.ipv4.conf.IFNAME.log_martians=1`,
      martians("m0"),
      /^1$/,
    ],
    [
      `--network six --network name=lan,${ifname}=eth0`,
      "busybox ip -o -4 addr show eth0",
      /172\.31\.9\./,
    ],
    ["--sysctl net.ipv4.conf.eth0.log_martians=1", martians("eth0"), /^1$/],
    ["--network six", "grep -c fd00:6:: /etc/hosts", /^1$/],
    [`--network six ${noIpv6}`, "cat /proc/net/if_inet6; grep : /etc/hosts; echo end", /^end$/],
    [
      `--network name=six,${sysctls}=net.ipv6.conf.IFNAME.disable_ipv6=1`,
      "grep eth0 /proc/net/if_inet6; echo end",
      /^end$/,
    ],
    ["--network closed", "busybox nslookup -type=a outside.test; true", /SERVFAIL/],
  ])("%s", async (options, script, expected) => {
    expect(await docker(`run --rm ${options} busybox sh -c`, script)).toMatch(expected);
  });

  test.each([
    [`--network name=lan,${ifname}=a/b`, "invalid interface name"],
    [`--network name=lan,${ifname}=x --network name=six,${ifname}=x`, "file exists"],
    [
      `--network name=lan,${sysctls}=net.ipv4.ip_forward=1`,
      "unrecognised network interface sysctl",
    ],
    [
      `--network name=lan,${sysctls}=net.ipv4.conf.IFNAME.absent=1`,
      "eth0/absent is not a sysctl file",
    ],
    [
      "--network name=lan,driver-opt=com.docker.network.other=1",
      "com.docker.network.other is not supported",
    ],
    ["--link absent:db", "could not get container for absent"],
    ["--link a:b\nc", "bad format for links"],
    ["--domainname a\nb", "invalid domain name"],
    ["--dns-option a\nb", "invalid DNS option"],
  ])("%j is refused", async (options, message) => {
    expect(await refusal(`run --rm ${options} busybox true`)).toContain(message);
  });

  test.each(["six", "over"])(
    "a container without IPv6 has no AAAA record on %s",
    async (network) => {
      await sleeper(`four-${network}`, `--network ${network} ${noIpv6}`);
      const lookup = (type: string) =>
        exec(`four-${network}`, `busybox nslookup -type=${type} four-${network}; true`);
      expect(await lookup("a")).toContain(`Name:\tfour-${network}`);
      expect(await lookup("aaaa")).not.toContain("Name:");
    },
  );

  test("a task gets its interface name and sysctls, and fails with one that the kernel rejects", async () => {
    const create = "service create -d --no-resolve-image --restart-condition none --network";
    await docker(
      `${create} name=over,${ifname}=svc0 --sysctl net.ipv4.conf.svc0.log_martians=1 --name good busybox sleep 1d`,
    );
    await docker(
      `${create} name=over,${sysctls}=net.ipv4.conf.IFNAME.absent=1 --name bad busybox sleep 1d`,
    );
    await node.converged("good", 1);
    expect(await exec(await docker("ps -q -f name=good"), martians("svc0"))).toBe("1");
    const failed = await until("the task to fail", async () => {
      const [task] = await node.tasks("bad");
      return task?.Status.State === "failed" ? task : null;
    });
    expect(failed.Status.Err).toContain("absent is not a sysctl file");
  });
});

test("an IPv6 name server is queried", async () => {
  await node.inside("ip", "addr", "add", "fd00:53::1/128", "dev", "lo");
  // This server responds to every query with the address 192.0.2.7.
  const script = `const socket = require("dgram").createSocket("udp6");
    const record = Buffer.from("c00c00010001000000000004c0000207", "hex");
    socket.on("message", (query, from) => {
      query.writeUInt16BE(0x8180, 2);
      query.writeUInt16BE(1, 6);
      socket.send(Buffer.concat([query, record]), from.port, from.address);
    });
    socket.bind(53, "fd00:53::1", () => console.log("ready"));
    process.stdin.on("end", () => process.exit()).resume();`;
  const server = spawn("nsenter", node.enter(process.execPath, "-e", script));
  try {
    await once(server.stdout, "data");
    const lookup = "busybox busybox nslookup -type=a one.example.test";
    expect(await docker(`run --rm --network six --dns fd00:53::1 ${lookup}`)).toContain(
      "192.0.2.7",
    );
  } finally {
    server.stdin.end();
  }
});

test("a reused MAC address does not collide, and neighbors learn the new one", async () => {
  const macOf = (name: string) => inspect(name, "{{.NetworkSettings.Networks.lan.MacAddress}}");
  const ping = (from: string, to: string) => exec(from, `busybox ping -c1 -W2 ${to}`);
  await sleeper("peer", "--network lan");
  await sleeper("old", "--network lan --ip 172.31.9.200");
  await ping("peer", "old");
  const mac = await macOf("old");
  await docker("rm -f old");
  await sleeper("other", "--network lan --ip 172.31.9.200");
  await sleeper("renewed", `--network lan --mac-address ${mac}`);
  expect(await macOf("other")).not.toBe(mac);
  expect(await ping("peer", "other")).toContain("1 packets received");
  expect(await ping("other", "renewed")).toContain("1 packets received");
  const { Config } = await node.get<{ Config: object }>("/containers/renewed/json");
  expect(Config).toMatchObject({ MacAddress: mac });
});

test("a created container may reference a network that is created later, and can be reconnected", async () => {
  await docker("create --name early --network later busybox busybox nslookup -type=a second");
  expect(await refusal("start early")).toContain("network later not found");
  await docker("network create later");
  await docker("network connect --alias second later early");
  expect(await docker("start -a early")).toContain("Name:\tsecond");
  expect(await refusal("network connect absent peer")).toContain("network absent not found");
});

test("connecting a running container keeps its own lines in /etc/hosts and resolv.conf", async () => {
  await sleeper("gone", "--network bridge");
  await sleeper("editor", "--link gone:friend --dns 192.0.2.53");
  await docker("kill gone");
  await exec(
    "editor",
    "echo 192.0.2.1 mine >>/etc/hosts; echo search mine.test >>/etc/resolv.conf",
  );
  await docker("network connect --ip 172.31.9.201 lan editor");
  expect(await exec("editor", "cat /etc/hosts")).toMatch(
    /friend.*192\.0\.2\.1 mine\n172\.31\.9\.201\t/s,
  );
  expect(await exec("editor", "cat /etc/resolv.conf")).toMatch(
    /^nameserver 127\.0\.0\.11\n.*search mine\.test$/s,
  );
  await docker("network disconnect lan editor");
  await docker("rm --link editor/friend");
  const hosts = await exec("editor", "cat /etc/hosts");
  expect(hosts).toContain("mine");
  expect(hosts).not.toMatch(/friend|172\.31\.9\.201/);
});

test("a container keeps its address when it restarts", async () => {
  await sleeper("steady", "--network lan");
  const address = () => inspect("steady", "{{.NetworkSettings.Networks.lan.IPAddress}}");
  const before = await address();
  await docker("restart -t 0 steady");
  expect(await address()).toBe(before);
});

test("the task of a recreated service waits until the old task has released its volume", async () => {
  const create =
    "service create -d --no-resolve-image --name data --mount src=data,dst=/d busybox sh -c";
  await docker(
    create,
    "trap 'sleep 1; touch /d/closed; exit' TERM; touch /d/open; sleep 1d & wait",
  );
  await node.converged("data", 1);
  await exec(await docker("ps -q -f name=data"), "until [ -e /d/open ]; do :; done");
  await docker("service rm data");
  await docker(create, "[ -e /d/closed ] && touch /d/in-turn; touch /d/checked; exec sleep 1d");
  await node.converged("data", 1);
  const task = await docker("ps -q -l -f name=data");
  expect(await exec(task, "until [ -e /d/checked ]; do :; done; ls /d")).toContain("in-turn");
});

test("line breaks in a service's hosts entries are refused", async () => {
  const TaskTemplate = { ContainerSpec: { Image: "busybox", Hosts: ["192.0.2.1 a\n192.0.2.2 b"] } };
  const answer = await node.call("POST", "/services/create", { Name: "hosts", TaskTemplate });
  expect(answer).toMatchObject({ status: 400, message: expect.stringContaining("line break") });
});

test("a legacy link resolves to its target and follows renames", async () => {
  await sleeper("db", "--network bridge");
  await docker("create --name app --link db:store busybox grep store /etc/hosts");
  await docker("rename db db2");
  await docker("rename app app2");
  expect(await docker("ps --no-trunc -f name=db2 --format {{.Names}}")).toBe("db2,app2/store");
  expect(await inspect("app2/store", "{{.Name}}")).toBe("/db2");
  expect(await docker("start -a app2")).toMatch(/store .* db2$/);
});

test("network inspect shows endpoints and address use", async () => {
  await sleeper("alone", "--network none");
  await sleeper("shared", "--network host");
  const names = "{{range .Containers}}{{.Name}}{{end}}";
  expect(await docker("network inspect none host -f", names)).toBe("alone\nshared");
  await docker(
    "network create --subnet 172.30.0.0/24 --ip-range 172.30.0.128/25 --aux-address a=172.30.0.200 counted",
  );
  const id = await sleeper("twice", "--network counted --network lan");
  const ids = await inspect("twice", "{{range .NetworkSettings.Networks}}{{.EndpointID}} {{end}}");
  expect(new Set([id, ...ids.split(" ")]).size).toBe(3);
  const inspectAt = async (version: string): Promise<unknown> =>
    JSON.parse(
      (await node.call("GET", `/v${version}/networks/counted`, undefined, { raw: true })).text,
    );
  expect(await inspectAt("1.52")).toMatchObject({
    Containers: { [id]: { EndpointID: ids.split(" ")[0] } },
    Status: { IPAM: { Subnets: { "172.30.0.0/24": { IPsInUse: 5, DynamicIPsAvailable: 125 } } } },
  });
  expect(await inspectAt("1.51")).not.toHaveProperty("Status");
});

test.each([
  [{ Options: { "com.docker.network.enable_ipv6": "false" } }, 201, '"Warning":""'],
  [{ Options: { "com.docker.network.enable_ipv6": "maybe" } }, 400, "is not a valid bool"],
  [{ Options: { "com.docker.network.bridge.name": "br7" } }, 201, '"Warning":""'],
  [{ Options: { mtu: "1400" } }, 201, "mtu has no effect"],
  [{ Driver: "overlay", EnableIPv4: false }, 400, "IPv4 cannot be disabled"],
  [{ Name: "a\nb" }, 400, "control character"],
])("network create with %j returns %i", async (fields, status, text) => {
  const answer = await node.call("POST", "/networks/create", { Name: "tried", ...fields });
  expect(answer).toMatchObject({ status, text: expect.stringContaining(text) });
  if (status === 201) await docker("network rm tried");
});

test("a service on a node-local network is rejected with the reason", async () => {
  const TaskTemplate = { ContainerSpec: { Image: "busybox" }, Networks: [{ Target: "lan" }] };
  const answer = await node.call("POST", "/services/create", { Name: "local", TaskTemplate });
  expect(answer).toMatchObject({
    status: 403,
    message: expect.stringContaining("scoped to the swarm"),
  });
});

test("a subnet can be reused immediately after its network is removed while a task is stopping", async () => {
  const create = "network create -d overlay --subnet 10.44.0.0/24 shop";
  await docker(create);
  await docker(
    "service create -d --no-resolve-image --name slow --network shop --stop-grace-period 1s busybox sleep 1d",
  );
  await node.converged("slow", 1);
  await docker("service rm slow");
  await docker("network rm shop");
  await docker(create);
  expect(await docker("ps -q -f name=slow")).toBe("");
});

test("a port without bindings gets a free one, and a large range is published", async () => {
  const range = Array.from({ length: 2000 }, (_, at) => [
    `${20_000 + at}/udp`,
    [{ HostPort: `${20_000 + at}` }],
  ]);
  const HostConfig = { PortBindings: { "80/tcp": [], ...Object.fromEntries(range) } };
  await node.call("POST", "/containers/create?name=rtp", {
    Image: "busybox",
    Cmd: ["sleep", "1d"],
    HostConfig,
  });
  await docker("start rtp");
  expect(await docker("port rtp 80/tcp")).toMatch(/^0\.0\.0\.0:\d+$/);
  expect(await docker("port rtp 21999/udp")).toBe("0.0.0.0:21999");
  await docker("rm -f rtp");
});

test("a restart with other address pools keeps interfaces and the default bridge's subnet", async () => {
  await sleeper("kept", `--network name=bridge,${ifname}=keep0`);
  const address = await inspect("kept", "{{.NetworkSettings.Networks.bridge.IPAddress}}");
  await node.stop();
  await node.start("--default-address-pool", "base=10.150.0.0/16,size=24");
  expect(await docker(`run --rm busybox busybox ping -c1 -W2 ${address}`)).toContain(
    "1 packets received",
  );
  await docker("network connect lan kept");
  expect(await exec("kept", "ls /sys/class/net")).toMatch(/^eth0\s+keep0\s+lo$/);
  expect(await exec(await docker("ps -q -f name=good"), martians("svc0"))).toBe("1");
});

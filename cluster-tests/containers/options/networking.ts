/**
 * Test cases for a container's network settings. The network `lan` has the container `peer`, and
 * `a-net` is empty.
 */
import { type Fields, under } from "../../../conformance/request-fields/fields.ts";
import { type Row, row, type Subject } from "./row.ts";

const endpoint = (fields: Fields) => under("NetworkingConfig.EndpointsConfig.*.", fields);
const onLan = { with: { "HostConfig.NetworkMode": "lan" } };
const onBridge = { with: { "HostConfig.NetworkMode": "bridge" } };
const mac = "02:00:00:00:00:09";
const serving = {
  ...onLan.with,
  Cmd: ["sh", "-c", "echo served >/tmp/index.html; exec httpd -f -p 80 -h /tmp"],
};

/** Fetches a page through the published port, and returns the address with the page. */
async function fetchPublished({ node, inspect, sh }: Subject): Promise<string> {
  const binding = JSON.parse(await inspect("NetworkSettings.Ports.80/tcp.0")) as Record<
    string,
    string
  >;
  await sh("until wget -qO- 127.0.0.1; do sleep 0.02; done");
  const { out } = await node.tryInside(
    "busybox",
    "wget",
    "-qO-",
    `${node.address}:${binding["HostPort"]}`,
  );
  return `${binding["HostIp"]}:${binding["HostPort"]} ${out.trim()}`;
}

export const networkRows: readonly Row[] = [
  row(onLan.with, "ip -4 address", /10\.77\.1\./),
  row({ NetworkDisabled: true }, "ls /sys/class/net | grep -c eth", /^0$/, onBridge),
  row({ MacAddress: mac }, "cat /sys/class/net/eth0/address", RegExp(`^${mac}$`), onLan),
  row({ "HostConfig.Dns": ["192.0.2.1"] }, "cat /etc/resolv.conf", /192\.0\.2\.1/, onBridge),
  row({ "HostConfig.DnsOptions": ["ndots:3"] }, "cat /etc/resolv.conf", /ndots:3/, onBridge),
  row({ "HostConfig.DnsSearch": ["a.test"] }, "cat /etc/resolv.conf", /search a\.test/, onBridge),
  row({ "HostConfig.ExtraHosts": ["a:192.0.2.1"] }, "cat /etc/hosts", /192\.0\.2\.1\sa/),
  row({ "HostConfig.Links": ["legacy:db"] }, "cat /etc/hosts", /\sdb\b(?![\da-f])/, onBridge),
  row(
    under("HostConfig.PortBindings.*[].", { HostIp: "10.199.0.1", HostPort: "8099" }),
    fetchPublished,
    /^10\.199\.0\.1:8099 served$/,
    {
      with: { ...serving, ExposedPorts: { "80/tcp": {} } },
    },
  ),
  row(
    { ExposedPorts: { "80/tcp": {} }, "HostConfig.PublishAllPorts": true },
    fetchPublished,
    / served$/,
    { with: serving },
  ),
  row(
    endpoint({ "IPAMConfig.IPv4Address": "10.77.1.209" }),
    "ip address",
    /10\.77\.1\.209\//,
    onLan,
  ),
  row(endpoint({ "IPAMConfig.IPv6Address": "fd77::9999" }), "ip address", /fd77::9999\//, onLan),
  row(
    endpoint({ "IPAMConfig.LinkLocalIPs": ["169.254.7.7"] }),
    "ip address",
    /169\.254\.7\.7/,
    onLan,
  ),
  row(endpoint({ MacAddress: mac }), "cat /sys/class/net/eth0/address", RegExp(`^${mac}$`), onLan),
  row(
    endpoint({ Aliases: ["alias"] }),
    "nslookup -type=a -timeout=1 -retry=1 alias.",
    /10\.77\.1\./,
    onLan,
  ),
  row(endpoint({ Links: ["peer:db"] }), "ping -c1 -W1 -4 db", /1 packets received/, onLan),
  row(
    endpoint({ DriverOpts: { "com.docker.network.endpoint.ifname": "lan0" } }),
    "ls /sys/class/net",
    /lan0/,
    onLan,
  ),
  row(endpoint({ GwPriority: 5 }), "ip route", /default via 10\.77\.1\./, {
    with: {
      "HostConfig.NetworkMode": "a-net",
      "NetworkingConfig.EndpointsConfig.a-net": {},
      ...endpoint({ Aliases: [] }),
    },
  }),
];

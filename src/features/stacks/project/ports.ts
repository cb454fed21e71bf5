/** Gives a project's ports the reach that they have with Compose: what is private there stays private. */
import { parseIpv4 } from "../../../lib/ipv4.ts";
import { parseIpv6 } from "../../../lib/ipv6.ts";
import { parsePort } from "../files/ports.ts";
import { attempt } from "../files/problems.ts";
import type { StackFile } from "../files/stack.ts";
import { type Dict, isDict, YamlNode } from "../files/yaml-node.ts";
import { type ProjectContext, updateServices } from "./context.ts";
import { toObjectName } from "./names.ts";

/** Expands an entry to the long syntax. Of a range for one target, Docker takes the first free port. */
export function expandProjectPort(port: YamlNode): Dict[] {
  if (!isDict(port.value)) {
    const { address, ports } = parsePort(port);
    const isOneTarget = ports.every((one) => one["target"] === ports[0]?.["target"]);
    const chosen = isOneTarget ? ports.slice(0, 1) : ports;
    return chosen.map((one) => ({ ...one, host_ip: address, entry: port.keyPath }));
  }
  const [published, address] = [port.child("published"), port.child("host_ip")];
  const first = /^(\d*)(-\d+)?$/.exec(published.text())?.[1];
  if (first === undefined) throw published.invalid("must be a port or a range, such as 8000-8010");
  if (address.text() !== "" && (parseIpv4(address.text()) ?? parseIpv6(address.text())) === null) {
    throw address.invalid(`: ${address.text()} is not an IP address`);
  }
  const protocol = port.child("protocol").text().toLowerCase() || "tcp";
  const mode = port.child("mode").text() || "ingress";
  return [{ ...port.value, protocol, mode, published: BigInt(first), entry: port.keyPath }];
}

/** The networks must already be translated. */
export function translatePorts(file: StackFile, context: ProjectContext): StackFile {
  return updateServices(file, (service, key) => {
    const reason = findClosedReason(file, service);
    const [published, local] = [new Map<string, unknown>(), new Map<string, YamlNode>()];
    for (const port of service.child("ports").list()) {
      const id = ["published", "target", "protocol"].map((part) => port.child(part).text()).join();
      const entry = new YamlNode(port.value, port.child("entry").text());
      const reach = attempt(context.report, entry.keyPath, () => findReach(entry));
      if (reach === "all") published.set(id, port.value);
      if (reach === "loopback") local.set(id, port);
    }
    const note = (kind: "port" | "warning", message: string) =>
      context.note({ kind, service: key, message });
    if (reason !== null) {
      if (published.size + local.size > 0)
        note("port", `as with Compose, ports has no effect, because ${reason}`);
      return { ports: [] };
    }
    const hidden = [...local].flatMap(([id, port]) => (published.has(id) ? [] : port));
    for (const port of hidden.slice(0, notesMax)) {
      note("port", describeLocalPort(port, toObjectName(context.name, key)));
    }
    if (hidden.length > notesMax) {
      note(
        "port",
        `${hidden.length - notesMax} more ports on the loopback address are not published`,
      );
    }
    return { ports: [...published.values()] };
  });
}

/** A range can have thousands of ports. */
const notesMax = 10;

function findReach(port: YamlNode): "all" | "loopback" {
  const address = port.child("host_ip").text();
  if (!/[^0.:]/.test(address)) return "all";
  if (/^(::ffff:)?127\.|^[0:]*:0*1$/i.test(address)) return "loopback";
  throw port.invalid(
    `: a swarm cannot publish a port on the single address ${address}; remove the address to publish it on all addresses of every node, or use 127.0.0.1 to keep it private`,
  );
}

/** Returns why Docker would publish none of the service's ports, or null. */
function findClosedReason(file: StackFile, service: YamlNode): string | null {
  const networks = new YamlNode(file.networks, "networks");
  const attached = service
    .child("networks")
    .entries()
    .map(([key]) => networks.child(key));
  const has = (name: string) =>
    attached.some(
      (network) => network.child("external").value && network.child("name").text() === name,
    );
  if (has("host")) return "the service listens on its node's own ports";
  if (has("none")) return "the service has no network";
  return attached.every((network) => network.child("internal").boolean())
    ? "the service has only internal networks"
    : null;
}

function describeLocalPort(port: YamlNode, service: string): string {
  const [address, target, protocol] = ["host_ip", "target", "protocol"].map((key) =>
    port.child(key).text(),
  );
  const published = port.child("published").numberOrNull() ?? 0;
  const subject = `port ${target}/${protocol} is not published, because it is on ${address}`;
  if (protocol !== "tcp") return `${subject}; only other services can reach it`;
  // Only root can listen on a port below 1024.
  const localPort = published >= 1024 || published === 0 ? published : published + 8000;
  return `${subject}; reach it with "shoal service forward ${service} ${localPort}:${target}"`;
}

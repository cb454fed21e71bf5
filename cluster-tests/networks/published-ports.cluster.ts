/**
 * Verifies that clients reach a service through its virtual IP and through its published port on
 * every node, and that updates lose no requests. Uses three network-namespace nodes, with clients
 * outside the cluster, in a task, and on the nodes.
 */
import { beforeAll, describe, expect, test } from "vitest";
import {
  machineNetnsName,
  runInNamespace,
  switchName,
} from "../../src/tools/machine/netns/network.ts";
import { MachineStore } from "../../src/tools/machine/store.ts";
import { until } from "../lib/command.ts";
import { startLoad } from "../lib/load.ts";
import { Services } from "../lib/services.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";
import { webCommand } from "../lib/swarm.ts";

/** The namespace that contains the machines' network, used for external clients. */
let outside = "";
interface Machine {
  readonly name: string;
  readonly address: string;
  readonly netns: string;
}
let machines: readonly Machine[] = [];

const swarm = sharedSwarm(2);
const services = new Services(swarm);

beforeAll(async () => {
  const store = new MachineStore(swarm.storage);
  outside = switchName(store.hash);
  machines = (await store.list()).map(({ name, address, index }) => {
    return { name, address, netns: machineNetnsName(store.hash, index) };
  });
  await services.docker("network", "create", "-d", "overlay", "front");
}, 120_000);

/**
 * Requests a page from inside the namespace. A connection stalls if a change of `shoal.publish`
 * moves the task's default route, and the option `-w` of `nc` limits only the time to connect.
 */
async function get(netns: string, host: string, port: number, path: string): Promise<string> {
  const client = ["timeout", "3", "busybox", "nc", host, String(port)];
  return (await runInNamespace(netns, client, `GET ${path} HTTP/1.0\r\n\r\n`)).stdout;
}

/** Returns the task that responded, or null. */
async function ask(netns: string, host: string, port = 8080): Promise<string | null> {
  return /\n([0-9a-f]{12})\s*$/.exec(await get(netns, host, port, "/"))?.[1] ?? null;
}
const quick = ["--update-monitor", "100ms", "--update-delay", "0s"];

describe("a service of two tasks", () => {
  beforeAll(async () => {
    const flags = ["--replicas", "2", "--network", "front", "--publish", "8080:80", ...quick];
    await services.create("web", flags, ...webCommand);
    await services.settled("web", 2);
  }, 60_000);

  test("its name resolves to one address, which routes to both tasks from every node", async () => {
    const address = `nslookup -type=a web | grep '^Address: [0-9.]*$' | cut -d' ' -f2`;
    const once = `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 2 $at 80 | tail -1`;
    const command = `at=$(${address}); for i in 1 2 3 4 5 6; do ${once}; done | sort | uniq > /tmp/got; echo "got $(wc -l < /tmp/got) at $(echo $at | wc -w)"; sleep 1d`;
    await services.create("asks", ["--mode", "global", "--network", "front"], "sh", "-c", command);
    await services.printed("asks", /(^got 2 at 1$\s*){3}/m);
    await services.remove("asks");
  });

  test("its port is reachable on every node from outside, from the node itself, and from other nodes", async () => {
    for (const [index, { address, netns: machine }] of machines.entries()) {
      const neighbour = machines[(index + 1) % machines.length]?.netns;
      for (const [netns, asked] of [
        [outside, address],
        [machine, "127.0.0.1"],
        [machine, address],
        [neighbour, address],
      ]) {
        const seen = new Set<string>();
        await until(`${asked} from ${netns} to give both tasks`, async () => {
          const answer = await ask(netns ?? "", asked ?? "");
          if (answer !== null) seen.add(answer);
          return seen.size === 2 ? seen : null;
        });
      }
    }
  });

  test.each([
    ["stop-first", "nat"],
    ["start-first", "keep"],
  ])("an update %s in mode %s loses no request", async (order, mode) => {
    await services.update("web", "--label-add", `shoal.publish=${mode}`);
    const urls = machines.map(({ address }) => `http://${address}:8080/`);
    const stop = await startLoad(outside, urls);
    await services.update("web", "--force", "--update-order", order);
    await services.updated("web", "completed");
    const report = await stop();
    expect(report).toMatchObject({ failed: 0, failures: [] });
    // A busy host serves fewer requests, but enough must overlap with the update.
    expect(report.answered).toBeGreaterThan(20);
    expect(report.bodies.length).toBeGreaterThan(2);
  });
});

test("on an IPv6 network, a service name also resolves to an IPv6 address that routes to its tasks from every node", async () => {
  await services.docker("network", "create", "-d", "overlay", "--ipv6", "dual");
  await services.create("six", ["--replicas", "2", "--network", "dual"], ...webCommand);
  await services.settled("six", 2);
  const address = `nslookup -type=aaaa six | grep '^Address: fd' | cut -d' ' -f2`;
  const once = "wget -qO- http://[$at]/";
  const command = `at=$(${address}); for i in 1 2 3 4; do ${once}; done | sort | uniq > /tmp/got; echo "got $(wc -l < /tmp/got) at $at"; sleep 1d`;
  await services.create("asks", ["--mode", "global", "--network", "dual"], "sh", "-c", command);
  await services.printed("asks", /(^got 2 at fd73:686f:616c:ffff:[0-9a-f:]+$\s*){3}/m);
  await services.remove("asks", "six");
});

describe("ports that preserve the client's address", () => {
  const answer = "echo; echo; echo seen $REMOTE_ADDR by $(hostname)";
  const program = `mkdir -p /www/cgi-bin && cd /www/cgi-bin && echo '#!/bin/sh' > who && echo '${answer}' >> who && chmod +x who && exec httpd -f -p 80 -h /www`;
  /** Returns the client address that a task saw, and the task that responded. */
  async function whoIs(netns: string, host: string): Promise<readonly [string, string] | null> {
    const page = await get(netns, host, 8081, "/cgi-bin/who");
    const [, address, task] = /seen \[?(?:::ffff:)?([0-9.]+)\]? by ([0-9a-f]{12})/.exec(page) ?? [];
    return address === undefined || task === undefined ? null : [address, task];
  }
  async function addressFor(netns: string, host: string): Promise<string> {
    const { stdout } = await runInNamespace(netns, ["ip", "route", "get", host]);
    return /src ([0-9.]+)/.exec(stdout)?.[1] ?? "";
  }

  test("a task sees the client's address through any node, and the labels of a running service can change", async () => {
    const flags = ["--mode", "global", "--network", "front", "--publish", "8081:80"];
    await services.create("who", [...flags, "--label", "shoal.publish=keep"], "sh", "-c", program);
    const rows = await services.settled("who", machines.length);
    const hosts = await services.hosts();
    const nodes = new Map(
      rows.map((row) => {
        const id = row.Status.ContainerStatus?.ContainerID?.slice(0, 12) ?? "";
        return [id, hosts.get(row.NodeID ?? "") ?? ""] as const;
      }),
    );
    const clients = [{ name: "outside", netns: outside }, ...machines];
    const names = machines.map(({ name }) => name).sort();
    const lines: string[] = [];
    for (const mode of ["keep", "local", "nat"]) {
      await services.update("who", "--label-add", `shoal.publish.8081=${mode}`);
      for (const { name, netns } of clients) {
        for (const entry of machines) {
          const own = await addressFor(netns, entry.address);
          const wanted = mode === "local" ? [entry.name] : names;
          const seen = await until(`${mode}: ${name} by ${entry.name}`, async () => {
            const found = new Map<string, string>();
            for (const _ of machines) {
              const [address, task] = (await whoIs(netns, entry.address)) ?? ["", ""];
              found.set(nodes.get(task) ?? "", address);
            }
            const isWhole = [...found.keys()].sort().join() === wanted.join();
            const isOwn = [...found.values()].every(
              (address) => (address === own) === (mode !== "nat"),
            );
            if (isWhole && isOwn) return found;
            throw new Error(`the tasks saw ${JSON.stringify([...found])}`);
          });
          for (const [node, address] of seen) {
            lines.push(`${mode}: ${name} ${own} by ${entry.name} to ${node}: seen ${address}`);
          }
        }
      }
    }
    process.stdout.write(`${lines.join("\n")}\n`);
    expect((await services.settled("who", machines.length)).map((row) => row.ID)).toEqual(
      rows.map((row) => row.ID),
    );
    await services.remove("who");
  });

  test("an invalid label is rejected, and the error names it", async () => {
    for (const [label, why] of [
      ["shoal.publish=always", "expected nat, keep or local"],
      ["shoal.publish.8082=keep", "the service does not publish port 8082 in ingress mode"],
    ] as const) {
      const flags = ["--publish", "8081:80", "--label", label];
      await expect(services.create("bad", flags)).rejects.toThrow(`invalid label ${label}: ${why}`);
    }
  });
});

test("doctor reports no problems, and then detects a firewall that drops forwarded traffic", async () => {
  const examine = async () => {
    const path = "/shoal/v1/networks/doctor";
    const { Checks } = await swarm.api<{ Checks: Check[] }>(services.manager, path);
    const failed = Checks.filter(({ Problem }) => Problem !== null);
    return { count: Checks.length, failed: failed.map(({ Check, Node }) => `${Node} ${Check}`) };
  };
  // There are three checks for each of six node pairs, plus three for each node.
  expect(await examine()).toEqual({ count: 27, failed: [] });
  const [{ name, netns } = { name: "", netns: "" }] = machines;
  const rules = "table ip fw { chain f { type filter hook forward priority 10; policy drop; }; }";
  await runInNamespace(netns, ["nft", rules]);
  expect((await examine()).failed).toEqual([`${name} forwarding`]);
  await runInNamespace(netns, ["nft", "delete table ip fw"]);
});
interface Check {
  readonly Node: string;
  readonly Check: string;
  readonly Problem: string | null;
}

describe("host-mode ports", () => {
  test("a task's port routes only to that task, and is assigned automatically if none is requested", async () => {
    const ports = [
      "--publish",
      "mode=host,target=80",
      "--publish",
      "mode=host,target=80,published=8090",
    ];
    await services.create("own", ["--mode", "global", ...ports], ...webCommand);
    const rows = await services.settled("own", machines.length);
    const hosts = await services.hosts();
    for (const row of rows) {
      const machine = machines.find(({ name }) => name === hosts.get(row.NodeID ?? ""));
      const published = (row.Status.PortStatus?.Ports ?? []).map((port) => port.PublishedPort);
      expect(published).toEqual([expect.any(Number), 8090]);
      const id = row.Status.ContainerStatus?.ContainerID?.slice(0, 12);
      for (const port of published) {
        await until(`port ${port} to lead to its task`, async () => {
          const answer = await ask(outside, machine?.address ?? "", port);
          return answer === id ? answer : null;
        });
      }
    }
    await services.remove("own");
  });

  test("a port that a host process uses fails the task with Docker's message", async () => {
    const [{ name, netns } = { name: "", netns: "" }] = machines;
    const held = runInNamespace(netns, ["timeout", "20", "busybox", "nc", "-l", "-p", "8091"]);
    const flags = ["--constraint", `node.hostname==${name}`, "--restart-condition", "none"];
    const port = ["--publish", "mode=host,target=80,published=8091"];
    await services.create("late", [...flags, ...port], ...webCommand);
    const why = await services.until("late", "the failure", (rows) => {
      const [row] = rows;
      return row?.Status.State === "failed" ? (row.Status.Err ?? "") : null;
    });
    expect(why).toMatch(
      /driver failed programming external connectivity on endpoint late\.1\.\w+ .*: bind: address already in use$/,
    );
    await services.remove("late");
    await ask(netns, "127.0.0.1", 8091);
    await held;
  });
});

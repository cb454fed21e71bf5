/**
 * Compares a bridge network and a published port with Debian's dockerd. Each engine has its own
 * node, and measurements alternate between them.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { must, until } from "../../cluster-tests/lib/command.ts";
import { compared, engines, heading, median, nodeScript, socketOf, sweep } from "../peer.ts";
import { type Load, port, traffic, trafficImage } from "./cluster.ts";

export interface BridgeOptions {
  readonly rounds: number;
  readonly seconds: string;
  readonly threads: string;
}

type Client = (...args: string[]) => Promise<string>;

/** Starts a server and a client on an engine's node. Returns the clients, each with the address that it connects to. */
async function prepare(folder: string, node: number, image: string) {
  const docker = (...args: string[]) =>
    must("docker", ["-H", `unix://${socketOf(folder, `shbench${node}`)}`, ...args]);
  await docker("import", image, "traffic:1");
  await docker(
    "run",
    "-d",
    "--name=server",
    `--publish=${port}:${port}`,
    "traffic:1",
    "traffic",
    "serve",
    String(port),
  );
  await docker("run", "-d", "--name=client", "traffic:1", "sleep", "1d");
  const server = await docker(
    "inspect",
    "-f",
    "{{.NetworkSettings.Networks.bridge.IPAddress}}",
    "server",
  );
  const neighbour: Client = (...args) => docker("exec", "client", "traffic", ...args);
  // The last namespace has no engine.
  const outside: Client = (...args) =>
    must("ip", ["netns", "exec", `shbench${engines.length + 1}`, traffic, ...args]);
  const paths = [
    { name: "on the bridge", client: neighbour, target: `${server}:${port}` },
    { name: "through a published port", client: outside, target: `10.66.0.${node}:${port}` },
  ];
  for (const { client, target } of paths)
    await until(`the server at ${target}`, () => client("stream", target, "0"));
  return paths;
}

export async function bridge({ rounds, seconds, threads }: BridgeOptions): Promise<void> {
  const folder = await mkdtemp("/var/tmp/shoal-bench-");
  const [first] = engines;
  if (first === undefined) return;
  const namespaces = String(engines.length + 1);
  try {
    const image = await trafficImage(folder);
    await nodeScript(folder, first, "net-up", namespaces);
    const nodes = [];
    for (const [at, engine] of engines.entries()) {
      await nodeScript(folder, engine, "start", `shbench${at + 1}`);
      nodes.push(await prepare(folder, at + 1, image));
    }
    const results = new Map<string, number[][]>();
    const record = (name: string, engine: number, value: number) => {
      const values = results.get(name) ?? engines.map(() => []);
      values[engine]?.push(value);
      results.set(name, values);
    };
    for (let round = 0; round < rounds; round++) {
      for (const [at, paths] of nodes.entries()) {
        for (const { client, name, target } of paths) {
          record(`Gbit/s ${name}`, at, Number(await client("stream", target, seconds)));
          const load = JSON.parse(await client("connect", seconds, threads, "0", target)) as Load;
          record(`1,000 connections/s ${name}`, at, load.perSecond / 1_000);
        }
      }
    }
    process.stdout.write(heading());
    for (const [name, [ours = [], theirs = []]] of results) {
      process.stdout.write(compared(name, median(ours), median(theirs)));
    }
  } finally {
    for (const [at, engine] of engines.entries()) {
      // Ignore errors, because the node may not have started.
      await nodeScript(folder, engine, "kill", `shbench${at + 1}`).catch(() => {});
    }
    await nodeScript(folder, first, "net-down", namespaces);
    await until("the nodes' files to be removable", () =>
      rm(folder, { recursive: true, force: true }).then(() => true),
    );
    await sweep();
  }
}

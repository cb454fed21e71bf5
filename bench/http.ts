/**
 * Measures the HTTP proxy beside Traefik on the same swarm, and how soon a new route serves with few
 * and with many routes. The task is an HAProxy that answers by itself, so that it costs little.
 */
import { loadavg } from "node:os";
import { must, until } from "../cluster-tests/lib/command.ts";
import { HttpSites } from "../cluster-tests/lib/http-site.ts";
import { Swarm } from "../cluster-tests/lib/swarm.ts";

const rounds = 3;
const loadSeconds = 4;
const traefik = await must("sh", ["-c", "command -v traefik"]);
const swarm = await Swarm.create("benchhttp", 1, 1);
const sites = new HttpSites(swarm);
const { services } = sites;
const hostRoot = ["--mount", "type=bind,src=/,dst=/host,ro", "--mount", "type=tmpfs,dst=/host/run"];
const labels = (...texts: string[]) => texts.flatMap((text) => ["--label", text]);
const print = (line: string) => process.stdout.write(`${line}\n`);
const median = (values: number[]) => values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

/** Creates a service through the API, which is much faster than the CLI. */
async function createService(
  name: string,
  replicas: number,
  container: object,
  hosts: readonly string[] = [`${name}.test`],
): Promise<void> {
  const spec = {
    Name: name,
    Labels: { "shoal.http": hosts.map((host) => `${host}:80`).join() },
    Mode: { Replicated: { Replicas: replicas } },
    TaskTemplate: { ContainerSpec: { Image: "busybox", StopSignal: "KILL", ...container } },
  };
  const { status } = await swarm.node(services.manager).call("POST", "/services/create", spec);
  if (status !== 201) throw new Error(`creating ${name}: status ${status}`);
}

async function requestsPerSecond(port: number, protocol: readonly string[]): Promise<number> {
  const target = `--connect-to=${sites.addresses[0]}:${port}`;
  const args = [...protocol, `-D${loadSeconds}`, target, `https://web.test:${port}/`];
  const output = await must("h2load", args);
  if (!/ 0 failed, 0 errored/.test(output) || !/ 0 3xx, 0 4xx, 0 5xx/.test(output))
    throw new Error(output);
  return Number(/([\d.]+) req\/s/.exec(output)?.[1]);
}

async function compareThroughput(): Promise<void> {
  const config =
    "defaults\n mode http\nfrontend f\n bind :80\n http-request return status 200 content-type text/plain string ok\n";
  await services.docker("network", "create", "-d", "overlay", "front");
  await services.create(
    "web",
    [
      ...["--replicas", "2", "--network", "front", "--env", `CONFIG=${config}`, ...hostRoot],
      ...labels("shoal.http=web.test:80", "traefik.http.routers.web.tls=true"),
      ...labels("traefik.http.routers.web.rule=Host(`web.test`)", "traefik.swarm.network=front"),
      ...labels("traefik.enable=true", "traefik.http.services.web.loadbalancer.server.port=80"),
    ],
    ...[
      "sh",
      "-c",
      'echo "$CONFIG" >/host/run/cfg; exec chroot /host /usr/sbin/haproxy -n 1000 -f /run/cfg',
    ],
  );
  await services.create(
    "traefik",
    [
      ...["--constraint", "node.role==manager", "--network", "front", ...hostRoot],
      ...["--publish", "mode=host,published=8443,target=8443"],
      ...["--mount", "type=bind,src=/var/run/docker.sock,dst=/host/run/docker.sock"],
    ],
    ...[
      "chroot",
      "/host",
      traefik,
      "--global.checkNewVersion=false",
      "--entryPoints.tls.address=:8443",
      "--accessLog.format=json",
    ],
    ...["--providers.swarm.exposedByDefault=false", "--providers.swarm.refreshSeconds=2"],
  );
  await services.settled("web", 2);
  sites.addresses = [...(await swarm.addresses()).values()];
  sites.ca = await until("the swarm's CA", () => sites.shoal("http", "ca"));
  await sites.served("web.test");
  await until("Traefik", async () => {
    const options = { port: 8443, rejectUnauthorized: false };
    return (await sites.get(sites.addresses[0] ?? "", "web.test", options)).status === 200 || null;
  });
  for (const [name, protocol] of [
    ["HTTP/1.1, 50 connections", ["--h1", "-c50"]],
    ["HTTP/2, 10 connections with 10 streams", ["-c10", "-m10"]],
  ] as const) {
    const results: [number, number][] = [];
    for (let round = 0; round < rounds; round++) {
      results.push([
        await requestsPerSecond(443, protocol),
        await requestsPerSecond(8443, protocol),
      ]);
    }
    const [ours, theirs] = [0, 1].map((index) =>
      Math.round(median(results.map((pair) => pair[index] ?? 0))),
    );
    const ratio = median(results.map(([a, b]) => a / b)).toFixed(2);
    print(`${name}: Shoal ${ours}/s, Traefik ${theirs}/s, ratio ${ratio}`);
  }
  await services.remove("traefik");
}

/** Each route has its own service and certificate. */
async function measureNewRoutes(): Promise<void> {
  let count = 1;
  for (const routeCount of [10, 1_000]) {
    for (; count < routeCount; count++) await createService(`idle${count}`, 0, {});
    await until(
      "all certificates",
      () => sites.served(`idle${count - 1}.test`, 503).then(() => true),
      300_000,
    );
    const timesMs: number[] = [];
    for (let round = 0; round < 5; round++) {
      const name = `new${routeCount}-${round}`;
      const startedAt = performance.now();
      await createService(name, 1, {
        Command: ["sh", "-c", "echo ok >/www/index.html; httpd -f -h /www"],
      });
      await sites.served(`${name}.test`);
      timesMs.push(Math.round(performance.now() - startedAt));
    }
    print(
      `A new service serves on both nodes, with ${routeCount} routes: ${median(timesMs)} ms (${timesMs})`,
    );
  }
}

/** A name counts as served when a client accepts its certificate. */
async function measureNewNames(): Promise<void> {
  const lists = [0, 1, 2, 3].map((list) =>
    Array.from({ length: 250 }, (_, index) => `n${list}-${index}.test`),
  );
  const startedAt = performance.now();
  for (const [index, hosts] of lists.entries()) await createService(`names${index}`, 0, {}, hosts);
  await Promise.all(
    lists.map(async (hosts) => {
      for (const host of hosts) {
        await until("a certificate", () => sites.served(host, 503).then(() => true), 300_000);
      }
    }),
  );
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
  print(`1,000 new host names serve on both nodes: ${seconds} s`);
  for (const index of lists.keys()) await services.remove(`names${index}`);
}

try {
  await swarm.loadBusybox();
  await compareThroughput();
  await measureNewNames();
  await measureNewRoutes();
  print(`Load average: ${loadavg()[0]?.toFixed(1)}`);
} finally {
  await swarm.destroy();
}

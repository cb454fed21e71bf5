/** Certificates on three managers, with Pebble as a CA that validates through the proxies. */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import * as https from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { connect } from "node:tls";
import { afterAll, beforeAll, describe, expect, onTestFailed, test } from "vitest";
import { createPem } from "../../src/features/http/issuer/testing/openssl.ts";
import { Pebble } from "../../src/features/http/issuer/testing/pebble.ts";
import { isLong, must, until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { webCommand } from "../lib/swarm.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("certs", 3, 0);
const sites = new HttpSites(swarm);
const { services } = sites;
const pebble = new Pebble();
let addresses: ReadonlyMap<string, string>;
/** All requests to Pebble pass this server, which can hold one of them or its answer. */
let gate: https.Server;
let trap: { readonly path: string; readonly isSent: boolean; spring(): Promise<void> } | null =
  null;

function openGate(): https.Server {
  const { hostname: host, port } = new URL(pebble.directory);
  const identity = { key: pebble.serverPem, cert: pebble.serverPem };
  return https.createServer(identity, (request, response) => {
    const { url: path = "", method, headers } = request;
    const sprung = trap !== null && path.startsWith(trap.path) ? trap : null;
    const drop = () => void response.destroy();
    if (sprung !== null) trap = null;
    if (sprung?.isSent === false) return void sprung.spring().finally(drop);
    const options = { host, port, path, method, headers, ca: pebble.caPem, agent: false };
    const forwarded = https.request(options, (answer) => {
      if (sprung !== null) return void sprung.spring().finally(drop);
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
    });
    request.pipe(forwarded.on("error", drop));
  });
}

async function useTestNameServer(machine: string): Promise<void> {
  const file = join(swarm.storage, "resolv.conf");
  await swarm.machine("ssh", machine, `mount --bind ${file} /etc/resolv.conf`);
}

async function pointTo(name: string, address: string): Promise<void> {
  await pebble.changeDns("clear-a", { host: `${name}.` });
  await pebble.changeDns("add-a", { host: `${name}.`, addresses: [address] });
}

async function findLeader(): Promise<{ leader: string; others: readonly string[] }> {
  const leader = await until("a leader", () => swarm.leader(services.manager));
  const others = [...addresses].filter(([machine]) => machine !== leader).map(([, ip]) => ip);
  return { leader, others };
}

async function readSerial(host: string, servername: string, ca: string): Promise<string> {
  const socket = connect({ host, port: 443, servername, ca });
  try {
    await once(socket, "secureConnect", { signal: AbortSignal.timeout(5_000) });
    return socket.getPeerCertificate().serialNumber;
  } finally {
    socket.destroy();
  }
}

/** Waits until the nodes serve one valid certificate other than `previous`, and returns its serial. */
function served(
  name: string,
  { nodes = [...addresses.values()], ca = sites.ca, previous = "" } = {},
) {
  onTestFailed(async () => void process.stderr.write(await swarm.logs()));
  const look = async () => {
    const [serial = "", ...rest] = await Promise.all(nodes.map((ip) => readSerial(ip, name, ca)));
    return serial !== previous && rest.every((other) => other === serial) ? serial : null;
  };
  return until(`the certificate of ${name}`, look, 60_000);
}

async function addRoute(name: string, host: string, ...labels: string[]): Promise<void> {
  const flags = [`shoal.http=${host}:80`, ...labels].flatMap((label) => ["--label", label]);
  await services.create(name, flags, ...webCommand);
}

function listed(pattern: RegExp): Promise<boolean> {
  return until(`http ls to show ${pattern}`, async () => {
    expect(await sites.shoal("http", "ls", "--format", "json")).toMatch(pattern);
    return true;
  });
}

beforeAll(async () => {
  addresses = await swarm.addresses();
  const route = await must("ip", ["route", "get", addresses.get(services.manager) ?? ""]);
  const address = / src (\S+)/.exec(route)?.[1] ?? "";
  await pebble.open({ address, httpPort: 80, defaultAddress: "", dnsPort: 53 });
  await pebble.start();
  sites.ca = await pebble.readRoot();
  gate = openGate().listen(0, address);
  await once(gate, "listening");
  await writeFile(join(swarm.storage, "resolv.conf"), `nameserver ${address}\n`);
  await Promise.all(swarm.machines.map(useTestNameServer));
  const directory = `https://${address}:${(gate.address() as AddressInfo).port}/dir`;
  await sites.shoal(
    "swarm",
    "update",
    "--acme-directory",
    directory,
    "--acme-ca-cert",
    pebble.caPath,
  );
});
afterAll(async () => {
  gate?.close().closeAllConnections();
  await pebble.close();
});

test("one order gives every node the same certificate", async () => {
  await pointTo("shop.test", (await findLeader()).others[0] ?? "");
  await addRoute("shop", "shop.test");
  await listed(new RegExp(await served("shop.test"), "i"));
  expect(pebble.orderCount).toBe(1);
  sites.addresses = [...addresses.values()];
  await sites.served("shop.test");
});

test("a certificate is revoked after every node has a new one", async () => {
  const previous = await served("shop.test");
  expect(await sites.shoal("http", "renew", "--revoke", "shop.test")).toMatch(/is revoked/);
  expect(await pebble.readStatus(previous)).toMatchObject({ Status: "Revoked", Reason: 1 });
  await served("shop.test", { previous });
});

describe.skipIf(!isLong)("in the long form", () => {
  test.each([
    ["before newOrder", "/order-plz", false],
    ["after newOrder", "/order-plz", true],
    ["after it has stored the order", "/my-order/", false],
    ["after it has answered the challenge", "/chalZ/", true],
    ["after it has finalized the order", "/finalize-order/", true],
    ["after it has fetched the certificate", "/certZ/", true],
  ])("there is one order if the leader loses power %s", async (_, path, isSent) => {
    const { leader, others } = await findLeader();
    const [previous, before] = [await served("shop.test"), pebble.orderCount];
    await pointTo("shop.test", others[0] ?? "");
    const killed = new Promise((resolve, reject) => {
      trap = { path, isSent, spring: () => swarm.machine("kill", leader).then(resolve, reject) };
    });
    // The command loses its connection if its manager is the leader.
    const renewal = sites.shoal("http", "renew", "shop.test").catch(String);
    await killed;
    const serial = await served("shop.test", { nodes: [...others], previous });
    await swarm.machine("start", leader);
    await useTestNameServer(leader);
    expect(await served("shop.test")).toBe(serial);
    expect(pebble.orderCount - before).toBe(1);
    await renewal;
  });

  test("a wrong DNS record gets a reason, and its correction a certificate", async () => {
    const { hostname } = new URL(pebble.directory);
    // No machine has this address of the swarm's own subnet.
    const wrong = hostname.replace(/\d+$/, "200");
    await pointTo("wrong.test", wrong);
    const before = pebble.orderCount;
    await addRoute("wrong", "wrong.test");
    await listed(RegExp(`points to ${wrong}, which is not an entry node; .*could not validate`));
    await pointTo("wrong.test", addresses.get(services.manager) ?? "");
    await served("wrong.test");
    expect(pebble.orderCount - before).toBe(2);
  });

  test("a job gets a wildcard certificate", async () => {
    await pointTo("wild.test", addresses.get(services.manager) ?? "");
    await addRoute("wild", "wild.test", "shoal.http.redirect=*.wild.test");
    await listed(/--acme-dns-job JOB/);
    const post = `wget -qO- --post-data "{\\"host\\":\\"$ACME_RECORD.\\",\\"value\\":\\"$ACME_VALUE\\"}"`;
    const script = `echo "action $ACME_ACTION"; case "$ACME_ACTION" in
      present) ${post} ${pebble.dnsUrl}/set-txt;; cleanup) ${post} ${pebble.dnsUrl}/clear-txt;; esac`;
    await services.create("hook", ["--mode", "replicated-job"], "sh", "-c", script);
    await sites.shoal("swarm", "update", "--acme-dns-job", "hook");
    await served("any.wild.test");
    const logs = await until("the cleanup", async () => {
      const text = await sites.shoal("service", "logs", "hook");
      return text.includes("action cleanup") ? text : null;
    });
    expect(logs.match(/action present/g)).toHaveLength(1);
    expect(await services.docker("service", "inspect", "hook")).not.toContain("ACME_ACTION=");
  });

  test("a name of another stack uses the wildcard's certificate, until that is removed", async () => {
    const [previous, before] = [await served("any.wild.test"), pebble.orderCount];
    await pointTo("pr.wild.test", addresses.get(services.manager) ?? "");
    await addRoute("pr_web", "pr.wild.test", "com.docker.stack.namespace=pr");
    await listed(RegExp(`pr.wild.test.*${previous}|${previous}.*pr.wild.test`, "i"));
    expect([await served("pr.wild.test"), pebble.orderCount]).toEqual([previous, before]);
    await services.docker("service", "rm", "wild");
    await served("pr.wild.test", { previous });
  });

  test("the certificate of a secret is served, and so is its renewal", async () => {
    const [first, second] = [createPem("own.test"), createPem("own.test")];
    const deploy = async (pem: string) => {
      await writeFile(join(swarm.storage, "tls.pem"), pem);
      const labels = { "shoal.http": "own.test:80", "shoal.http.tls": "secret:tls" };
      const web = { image: "busybox", command: webCommand, deploy: { labels }, secrets: ["tls"] };
      const secrets = { tls: { file: "tls.pem", labels: { "shoal.renew": "auto" } } };
      const file = join(swarm.storage, "own.yml");
      await writeFile(file, JSON.stringify({ services: { web }, secrets }));
      await sites.shoal("stack", "deploy", "--detach", "--resolve-image=never", "-c", file, "own");
    };
    await deploy(first);
    const previous = await served("own.test", { ca: first });
    await deploy(second);
    expect(await served("own.test", { ca: second })).not.toBe(previous);
  });

  test("the last certificate is served while the CA is down", async () => {
    const previous = await served("shop.test");
    await pebble.stop();
    await expect(sites.shoal("http", "renew", "shop.test")).rejects.toThrow(/is unreachable/);
    expect(await served("shop.test")).toBe(previous);
    await pebble.start();
    sites.ca = await pebble.readRoot();
    await served("shop.test", { previous });
  });

  test("renewals with rejected nonces fail no request", async () => {
    await pebble.start({ lifetimeSeconds: 15, rejectedNoncePercent: 30 });
    sites.ca = await pebble.readRoot();
    await pointTo("load.test", addresses.get(services.manager) ?? "");
    await sites.create("load", "--replicas", "2");
    const { count, failures } = await sites.underLoad("load.test", async () => {
      let previous = await served("load.test");
      for (let turn = 0; turn < 5; turn++) previous = await served("load.test", { previous });
    });
    process.stdout.write(`${count} requests during 5 renewals, ${failures.length} failed\n`);
    expect(failures).toEqual([]);
    expect(count).toBeGreaterThan(500);
  });
});

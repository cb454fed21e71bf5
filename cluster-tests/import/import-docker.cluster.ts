/**
 * Moves a running swarm of dockerd to Shoal, as docs/start/migrate-from-docker.md does,
 * while pgbench writes to PostgreSQL. The long form has three nodes, and kills each command at
 * every step.
 */
import { createHash, randomBytes } from "node:crypto";
import { lstat, mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong, run, until } from "../lib/command.ts";
import { DockerHost } from "../lib/docker-hosts.ts";
import { hasDockerd } from "../lib/dockerd.ts";
import { buildPostgres, hasPostgres } from "../lib/postgres-image.ts";

type Engine = "docker" | "shoal";

const traefik = (await run("sh", ["-c", "command -v traefik"])).out.trim();
const hasPrograms = hasDockerd && hasPostgres;
const title = `shoal import docker${hasPrograms ? "" : " (SKIPPED: needs dockerd and PostgreSQL 15)"}`;
const secretMarker = randomBytes(12).toString("hex");
const secret = Buffer.concat([randomBytes(400_000), Buffer.from(secretMarker)]);
const secretDigest = createHash("sha256").update(secret).digest("hex");

/** The import looks up digests in an image's registry, so the name keeps that lookup on the node. */
const image = "localhost/postgres:15";

const hosts: DockerHost[] = [];
let manager: DockerHost;
/** The node that has the database's volume. No constraint keeps the database there. */
let dataHost: DockerHost;
/** A directory that all nodes share. */
let shared = "";

/** The kernel may lack IPVS, so the stack uses DNS round robin and host ports. */
const stackFile = () => `
version: "3.8"
x-deploy: &deploy { endpoint_mode: dnsrr, restart_policy: { delay: 200ms } }
services:
  db:
    image: ${image}
    command:
      - sh
      - -c
      - >-
        echo start >>/shared/servers; /entrypoint postgres & server=$$!; trap 'kill -INT $$server' TERM;
        wait $$server; wait $$server; echo stop >>/shared/servers
    environment: { POSTGRES_PASSWORD_FILE: /password }
    configs: [password]
    volumes: ["db:/var/lib/postgresql/data", "${shared}:/shared"]
    deploy: { <<: *deploy, placement: { constraints: [node.labels.disk==ssd] } }
  bench:
    image: ${image}
    stop_signal: SIGKILL
    command: [sh, -c, "while :; do pgbench -h db -n -R 10 -T 600 -f /shared/insert.sql; sleep 0.5; done"]
    environment: { PGPASSWORD: password }
    volumes: ["${shared}:/shared"]
    deploy: *deploy
  web:
    image: ${image}
    stop_signal: SIGKILL
    command: [sh, -c, "echo start >>/www/starts; sha256sum </run/secrets/key >/www/index.html; exec httpd -f -h /www"]
    secrets: [key]
    volumes: ["www:/www"]
    deploy:
      <<: *deploy
      mode: global
      labels: { traefik.enable: "true", traefik.http.routers.web.rule: "PathPrefix(\`/\`)", traefik.http.services.web.loadbalancer.server.port: "80" }
  proxy:
    image: ${image}
    stop_signal: SIGKILL
    command: ${JSON.stringify(proxyCommand)}
    ports: [{ target: 80, published: 8080, mode: host }]
    volumes:
      - { type: bind, source: ${traefik || "/bin/busybox"}, target: /traefik, read_only: true }
      - /var/run/docker.sock:/var/run/docker.sock
    deploy: { <<: *deploy, placement: { constraints: ["node.id==\${MANAGER_ID}"] } }
volumes: { db: {}, www: {} }
secrets: { key: { external: true } }
configs: { password: { file: ./password } }
`;
const proxyCommand =
  traefik === ""
    ? ["nc", "-ll", "-p", "80", "-e", "nc", "web", "80"]
    : [
        ...["/traefik", "--global.checkNewVersion=false", "--entryPoints.web.address=:80"],
        ...["--providers.swarm.exposedByDefault=false", "--providers.swarm.refreshSeconds=1"],
      ];

const cli = (engine: Engine, host: DockerHost, ...args: string[]) =>
  engine === "docker" ? host.docker(...args) : host.node.docker(...args);
const readLines = async (name: string) =>
  (await readFile(join(shared, name), "utf8")).split("\n").filter(Boolean);

async function execInTask(engine: Engine, host: DockerHost, service: string, ...command: string[]) {
  const id = await cli(engine, host, "ps", "-qf", `label=com.docker.swarm.service.name=${service}`);
  return await cli(engine, host, "exec", id, ...command);
}

async function runImport(...args: string[]): Promise<string> {
  const { code, out, err } = await manager.import(args);
  expect(code, `${args.join(" ")}:\n${out}${err}`).toBe(0);
  return out;
}

/** Kills the command at the first line that matches. Returns false if it completed instead. */
async function killAt(matches: (line: string) => boolean, ...args: string[]): Promise<boolean> {
  const { code, out, err } = await manager.import(args, (line, kill) => matches(line) && kill());
  expect([0, 137], `${args.join(" ")}:\n${out}${err}`).toContain(code);
  return code !== 0;
}

/** Repeats the command until it completes. The long form kills it at each step once. */
async function runWithKills(shortKill: RegExp, ...args: string[]): Promise<void> {
  const seen = new Set<string>();
  const isNext = (line: string) => (isLong ? /^\w+ing / : shortKill).test(line) && !seen.has(line);
  for (let isKilled = true; isKilled;) {
    const count = seen.size;
    isKilled = await killAt(
      (line) => seen.size === count && isNext(line) && !!seen.add(line),
      ...args,
    );
  }
  expect(seen.size).toBeGreaterThan(0);
}

/** Verifies that the stack works in one engine, has lost no row, and never had two servers. */
async function expectStackIn(engine: Engine): Promise<void> {
  const before = (await readLines("acknowledged")).length;
  await until(
    "new rows",
    async () => (await readLines("acknowledged")).length > before + 2 || null,
    60_000,
  );
  const acknowledged = await readLines("acknowledged");
  const stored = await execInTask(engine, dataHost, "shop_db", "psql", "-Atc", "TABLE orders");
  const ids = new Set(stored.split("\n"));
  expect(acknowledged.filter((id) => !ids.has(id))).toEqual([]);
  expect((await readLines("servers")).join(" ")).toMatch(/^(start stop )*start$/);
  const url = `http://${manager.node.address}:8080/`;
  const page = await until("the page", () =>
    dataHost.node.inside("timeout", "3", "busybox", "wget", "-qO-", url),
  );
  expect(page).toContain(secretDigest);
  const other = engine === "docker" ? "shoal" : "docker";
  for (const host of hosts) {
    expect(await cli(other, host, "ps", "-qf", "label=com.docker.stack.namespace=shop")).toBe("");
  }
}

const readDockerSpecs = async () => {
  const ids = (await manager.docker("service", "ls", "-q")).split("\n");
  return await manager.docker("service", "inspect", "-f", "{{json .Spec}}", ...ids);
};

async function createDockerSwarm(): Promise<void> {
  for (let number = 1; number <= (isLong ? 3 : 2); number += 1) {
    hosts.push(await DockerHost.create(`import${number}`, number, hosts[0] ?? null));
  }
  [manager, dataHost] = hosts as [DockerHost, DockerHost];
  const { folder, address } = manager.node;
  const [importCommand] = await Promise.all([
    buildPostgres(folder),
    ...hosts.map((host, index) => host.start({ canRename: index !== 1 })),
  ]);
  await manager.docker(...importCommand.with(-1, image));
  await manager.docker("save", "-o", join(folder, "image.tar"), image);
  await manager.docker("swarm", "init", "--advertise-addr", address);
  const token = await manager.docker("swarm", "join-token", "-q", "worker");
  for (const host of hosts.slice(1)) {
    await host.docker("load", "-i", join(folder, "image.tar"));
    await host.docker("swarm", "join", "--token", token, address);
  }
}

async function deployStack(): Promise<void> {
  const { folder } = manager.node;
  shared = join(folder, "shared");
  await mkdir(shared);
  const insert = "INSERT INTO orders VALUES (:id);\n\\shell echo :id >>/shared/acknowledged";
  await writeFile(join(shared, "insert.sql"), `\\set id random(1, 1000000000000000)\n${insert}\n`);
  await writeFile(join(shared, "acknowledged"), "");
  await writeFile(join(folder, "password"), "password");
  await writeFile(join(shared, "key"), secret);
  await manager.docker("secret", "create", "key", join(shared, "key"));
  await writeFile(join(shared, "key"), "");
  const managerId = await manager.docker("info", "-f", "{{.Swarm.NodeID}}");
  await writeFile(join(folder, "shop.yml"), stackFile().replace(/\$\{MANAGER_ID\}/, managerId));
  await manager.docker("node", "update", "--label-add", "disk=ssd", dataHost.name);
  await manager.docker(
    "stack",
    "deploy",
    "--resolve-image=never",
    "-c",
    `${folder}/shop.yml`,
    "shop",
  );
  const createTable = ["psql", "-c", "CREATE TABLE orders (id bigint PRIMARY KEY)"];
  await until(
    "PostgreSQL",
    () => execInTask("docker", dataHost, "shop_db", ...createTable),
    90_000,
  );
  for (const { name } of hosts)
    await manager.docker("node", "update", "--label-add", "disk=ssd", name);
}

describe.skipIf(!hasPrograms)(title, { timeout: isLong ? 1_800_000 : 180_000 }, () => {
  let originalSpecs = "";

  beforeAll(async () => {
    await createDockerSwarm();
    await deployStack();
    await expectStackIn("docker");
    originalSpecs = await readDockerSpecs();
  });
  afterAll(async () => {
    for (const host of hosts.toReversed()) await host.node.destroy();
  });

  test("the doctor points to the import on a manager and on a worker", async () => {
    for (const host of [manager, dataHost]) {
      const output = await host.shell("shoal doctor --format json || true");
      const findings: { Check: string; Status: string }[] = JSON.parse(output);
      expect(findings.filter(({ Check }) => /^(tcp|udp|docker) /.test(Check))).toMatchObject([
        { Check: "docker swarm", Status: "note", Commands: ["shoal import docker check"] },
        { Check: "tcp 2477", Status: "ok" },
        { Check: "udp 4791", Status: "ok" },
      ]);
      expect(output).not.toMatch(/swarm (leave|init)/);
    }
  });

  test("check names each obstacle and changes nothing", async () => {
    const create = [
      "service",
      "create",
      "-d",
      "--no-resolve-image",
      "--replicas=0",
      "--name=legacy",
    ];
    await manager.docker(...create, "--log-driver=awslogs", image);
    await dataHost.node.docker("volume", "create", "shop_db");
    const { code, out, err } = await manager.import(["check"]);
    expect(err).toBe("");
    expect(out.split("\n").filter((line) => line.includes("Obstacle:"))).toEqual([
      expect.stringMatching(/service legacy: .*awslogs.*--log-driver local/),
      expect.stringContaining("volume shop_db on import2: Shoal already has a volume"),
    ]);
    expect(code).toBe(1);
    await manager.docker("service", "rm", "legacy");
    await dataHost.node.docker("volume", "rm", "shop_db");
    expect(await readDockerSpecs()).toBe(originalSpecs);
    expect(await manager.node.docker("info", "-f", "{{.Swarm.LocalNodeState}}")).toBe("inactive");
    await expect(lstat(manager.stateDirectory)).rejects.toThrow("ENOENT");
  });

  test("prepare stops nothing and writes no secret to a file", async () => {
    await (isLong ? runWithKills(/./, "prepare") : runImport("prepare"));
    expect(await readDockerSpecs()).toBe(originalSpecs);
    expect(await readLines("servers")).toEqual(["start"]);
    const files = hosts.flatMap(({ node }) => [node.dataRoot, `${node.folder}/dockerd.log`]);
    const patterns = [secretMarker, secret.toString("base64").slice(0, 40)].flatMap((text) => [
      "-e",
      text,
    ]);
    const places = [manager.stateDirectory, `${manager.dockerRoot}/containers`, ...files];
    expect((await run("grep", ["-rlF", "-D", "skip", ...patterns, ...places])).out).toBe("");
  });

  test("a group switches with its data, and goes back with the new writes", async () => {
    const output = await runImport("switch", "shop");
    expect(output).toMatch(/is now in Shoal \(stopped and started in [\d.]+ s\)/);
    await expectStackIn("shoal");
    await dataHost.docker("volume", "prune", "-f");
    await runWithKills(/^Starting group/, "back", "shop");
    await expectStackIn("docker");
    expect(await readDockerSpecs()).toBe(originalSpecs);
  });

  test.runIf(isLong)("a switch that is killed at any step can go back", async () => {
    for (const step of [
      "Sharing",
      "Stopping",
      "Waiting for every",
      "Starting",
      "Waiting for the",
    ]) {
      expect(await killAt((line) => line.startsWith(step), "switch", "shop")).toBe(true);
      await runImport("back", "shop");
      await expectStackIn("docker");
      expect(await readDockerSpecs()).toBe(originalSpecs);
    }
  });

  test.runIf(isLong)(
    "a node that stops responding ends the switch before Shoal starts",
    async () => {
      const frozen = hosts[2] as DockerHost;
      const { code, out, err } = await manager.import(
        ["switch", "shop", "--timeout=10s"],
        (line) => {
          if (line.startsWith("Waiting for every")) void frozen.signalDockerd("STOP");
        },
      );
      await frozen.signalDockerd("CONT");
      expect([code, err]).toEqual([
        1,
        expect.stringContaining("dockerd on import3 does not respond"),
      ]);
      expect(out).not.toContain("Starting group shop in Shoal");
      await runImport("back", "shop");
      await expectStackIn("docker");
    },
  );

  test("a killed switch continues, and finish hands the volumes over", async () => {
    await runWithKills(/^Starting group/, "switch", "shop");
    if (isLong) await expectStackIn("shoal");
    await runWithKills(/^Copying volume shop_db/, "finish");
    await expectStackIn("shoal");
    const volumes = await manager.node.call("GET", "/shoal/v1/volumes", undefined, { raw: true });
    expect(JSON.parse(volumes.text)).toMatchObject([
      { Name: "shop_db", Mode: "pinned", State: "ready", Node: dataHost.name },
    ]);
    for (const host of hosts) {
      expect(
        await host.node.inside(
          "find",
          `${host.node.dataRoot}/volumes`,
          "-maxdepth",
          "2",
          "-type",
          "l",
        ),
      ).toBe("");
      expect(await host.docker("info", "-f", "{{.Swarm.LocalNodeState}}")).toBe("inactive");
    }
    expect((await manager.import(["back", "shop"])).err).toContain("there is no way back");
  });
});

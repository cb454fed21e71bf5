/**
 * Backs up PostgreSQL under pgbench, and has a deployer start five previews from that backup, with
 * routes under one wildcard. It needs `script/test --long`, and Debian's postgresql-15 and pebble.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Pebble } from "../../src/features/http/issuer/testing/pebble.ts";
import { BackupCommands } from "../lib/backup-commands.ts";
import { isLong, must, programs, run, until } from "../lib/command.ts";
import { HttpSites } from "../lib/http-site.ts";
import { hasPostgres, loadPostgres } from "../lib/postgres-image.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const previews = [1, 2, 3, 4, 5].map((number) => `shop-pr-${number}`);

/** The release step records the stack's name, and the page shows all recorded names. */
const project = `
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD_FILE: /etc/passwd}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: [CMD, pg_isready, --host=127.0.0.1], interval: 200ms, start_period: 5m, start_interval: 200ms}
    stop_signal: SIGINT
  web:
    image: postgres:15
    depends_on: {db: {condition: service_healthy}}
    environment: {PGHOST: db, PGPASSWORD: "root:x:0:0::/:/bin/sh"}
    pre_start:
      - command: [psql, -c, "create table if not exists stacks (name text primary key); insert into stacks values ('\${COMPOSE_PROJECT_NAME}') on conflict do nothing"]
    command:
      - sh
      - -ec
      - |
        psql -Atc "select json_build_object('version', string_agg(name, ',' order by name)) from stacks" >/tmp/index.html
        exec httpd -f -p 8000 -h /tmp
    stop_signal: SIGKILL
volumes:
  db:
    labels: {shoal.backup: offsite, shoal.backup.schedule: "off", shoal.backup.keep: "1"}
`;
const production = "services: {db: {deploy: {placement: {constraints: [node.role==manager]}}}}";
const preview = `
services:
  web:
    deploy: {labels: {shoal.http: "\${COMPOSE_PROJECT_NAME}.preview.test:8000"}}
volumes:
  db:
    labels: {shoal.volume.from: shop_db}
`;

/** Every pgbench transaction adds the same amount to each of its four tables. */
const countSums = `select count(distinct total) from (
  select sum(abalance) as total from pgbench_accounts union all
  select sum(tbalance) from pgbench_tellers union all
  select sum(bbalance) from pgbench_branches union all
  select sum(delta) from pgbench_history) as sums`;
const countTransactions = "select count(*) from pgbench_history";

describe.runIf(isLong && hasPostgres)("with --long and postgresql-15", { timeout: 400_000 }, () => {
  const swarm = testSwarm("copies", 1, 2);
  const sites = new HttpSites(swarm);
  const { manager } = sites.services;
  const admin = new BackupCommands(swarm, manager);
  const pebble = new Pebble();
  const folder = join(swarm.storage, "shop");
  const userEnv = { DOCKER_CONFIG: join(swarm.storage, "config"), DOCKER_HOST: "" };
  let address = "";
  let acknowledged = 0;

  const asDeployer = (...args: string[]) =>
    run(join(programs, "shoal"), ["--context", "previews", ...args], {
      env: userEnv,
      timeoutMs: 240_000,
    });
  const deployArgs = (stack: string, override = "preview.yaml") => [
    ...["stack", "deploy", "--wait", "--resolve-image=never"],
    ...(stack === "shop" ? [] : ["--expires=1h"]),
    ...["compose.yaml", override].flatMap((file) => ["--file", join(folder, file)]),
    stack,
  ];
  const exec = (stack: string, ...command: string[]) =>
    sites.shoal("service", "exec", `${stack}_db`, ...command);
  const query = (stack: string, sql: string) => exec(stack, "psql", "-Atc", sql);

  /** Deploys a preview as the deployer. Returns the seconds until its page had the copied row. */
  async function deploy(stack: string): Promise<number> {
    const startedAt = performance.now();
    const deployment = asDeployer(...deployArgs(stack)).then(({ code, out, err }) => {
      expect(code, out + err).toBe(0);
      expect(err).toMatch(/starts as a copy of snapshot \w{8} of volume shop_db, which is \w+ old/);
    });
    const hasPage = async () =>
      (await sites.get(address, `${stack}.preview.test`)).version === `shop,${stack}`
        ? Math.round(performance.now() - startedAt) / 1_000
        : null;
    const [seconds] = await Promise.all([
      until(`the page of ${stack}`, hasPage, 240_000),
      deployment,
    ]);
    return seconds;
  }

  async function orderWildcard(): Promise<void> {
    const route = await must("ip", ["route", "get", address]);
    const host = / src (\S+)/.exec(route)?.[1] ?? "";
    await pebble.open({ address: host, httpPort: 80, defaultAddress: address, dnsPort: 53 });
    await pebble.start();
    sites.ca = await pebble.readRoot();
    const resolver = join(swarm.storage, "resolv.conf");
    await writeFile(resolver, `nameserver ${host}\n`);
    await swarm.machine("ssh", manager, `mount --bind ${resolver} /etc/resolv.conf`);
    const post = `wget -qO- --post-data "{\\"host\\":\\"$ACME_RECORD.\\",\\"value\\":\\"$ACME_VALUE\\"}"`;
    const script = `case "$ACME_ACTION" in
      present) ${post} ${pebble.dnsUrl}/set-txt;; cleanup) ${post} ${pebble.dnsUrl}/clear-txt;; esac`;
    await sites.services.create("hook", ["--mode", "replicated-job"], "sh", "-c", script);
    const acme = ["--acme-directory", pebble.directory, "--acme-ca-cert", pebble.caPath];
    await sites.shoal("swarm", "update", ...acme, "--acme-dns-job", "hook");
    await sites.services.create("wildcard", ["--label", "shoal.http=*.preview.test:80"]);
  }

  beforeAll(async () => {
    address = (await swarm.addresses()).get(manager) ?? "";
    await loadPostgres(swarm);
    await orderWildcard();
    await mkdir(folder);
    const files = {
      "compose.yaml": project,
      "production.yaml": production,
      "preview.yaml": preview,
    };
    for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text);
    const repository = join(swarm.storage, "repository");
    await admin.createSecret("offsite", {
      RESTIC_REPOSITORY: repository,
      RESTIC_PASSWORD: "sesame",
    });
    await sites.shoal(...deployArgs("shop", "production.yaml"));
    const rights = [
      "--stack",
      "shop-pr-*",
      "--share",
      "copy:shop_db",
      "--grant",
      "domain:*.preview.test",
    ];
    await sites.shoal("user", "create", "previews", "--role", "deployer", ...rights);
    await sites.shoal("quota", "set", "shop-pr-*", "--tasks", "10");
    const archive = join(swarm.storage, "previews.tar");
    const env = swarm.dockerEnvironment(manager);
    await must(
      "sh",
      ["-c", '"$0" user context previews > "$1"', join(programs, "shoal"), archive],
      { env },
    );
    await must("docker", ["context", "import", "previews", archive], { env: userEnv });
  }, 300_000);
  afterAll(() => pebble.close());

  test("a source is refused until the advised backup has run, which interrupts no client", async () => {
    // pgbench creates 15 MB of data for each unit.
    await exec("shop", "pgbench", "-iq", "-s", "6");
    await query("shop", "checkpoint");
    const { err } = await asDeployer(...deployArgs("shop-pr-1"));
    expect(err).toContain('has no backup yet; make one with "shoal volume backup shop_db"');
    let isLoadRunning = true;
    // The load ends with an error when its connections are terminated.
    const load = exec("shop", "pgbench", "-c", "2", "-R", "100", "-T", "110")
      .catch(() => {})
      .finally(() => (isLoadRunning = false));
    acknowledged = await until("transactions", async () => {
      const count = Number(await query("shop", countTransactions));
      return count > 200 ? count : null;
    });
    await admin.volume("backup", "shop_db");
    expect(isLoadRunning).toBe(true);
    await query(
      "shop",
      "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'pgbench'",
    );
    await load;
  });

  test("a deployer starts one preview, and then four at once, and production is not paused", async ({
    annotate,
  }) => {
    const since = `--since=${Math.ceil(Date.now() / 1_000)}`;
    const [first = "", ...others] = previews;
    const size = await query("shop", "select pg_size_pretty(pg_database_size('postgres'))");
    const volumeBytes = (await admin.inspect("shop_db")).Backup?.Last?.Snapshot.Size;
    await annotate(
      `a database of ${size} (${volumeBytes} bytes of files) answers after ${await deploy(first)} s`,
    );
    await annotate(
      `four at once answer after ${(await Promise.all(others.map(deploy))).join(", ")} s`,
    );
    expect(await swarm.docker(manager, "events", since, "--until=0s", "--filter=event=pause")).toBe(
      "",
    );
    expect((await asDeployer(...deployArgs("shop-pr-6"))).err).toContain("the quota of shop-pr-*");
  });

  test("each preview is consistent, and has only its own writes", async () => {
    for (const stack of previews) {
      expect(await query(stack, countSums)).toBe("1");
      expect(Number(await query(stack, countTransactions))).toBeGreaterThanOrEqual(acknowledged);
      expect(
        await exec(stack, "pg_amcheck", "--install-missing", "--heapallindexed", "postgres"),
      ).toBe("");
      await query(stack, `insert into stacks values ('written-in-${stack}')`);
    }
    const again = await asDeployer(...deployArgs("shop-pr-1"));
    expect(again).toMatchObject({ code: 0, err: expect.stringContaining("keeps its data") });
    const names = "select string_agg(name, ',' order by name) from stacks";
    for (const stack of previews)
      expect(await query(stack, names)).toBe(`shop,${stack},written-in-${stack}`);
    expect(await query("shop", names)).toBe("shop");
  });

  test("the share allows nothing else, and only the managers make a copy", async () => {
    for (const args of [["snapshots"], ["inspect"], ["restore", "--as", "shop-pr-1_x"]]) {
      const { code, err } = await asDeployer("volume", ...args, "shop_db");
      expect([code, err]).toEqual([1, expect.stringContaining("not found")]);
    }
    const created = await swarm.dockerRun(manager, [
      "volume",
      "create",
      "--label=shoal.volume.from=shop_db",
      "x1",
    ]);
    expect(created.err).toContain("it applies only to the mount of a service");
  });

  test("the removal of a preview deletes its copy, and leaves the source and its backup", async () => {
    const { code, out, err } = await asDeployer("stack", "rm", "--volumes", "shop-pr-1");
    expect(code, out + err).toBe(0);
    for (const machine of swarm.machines) {
      expect(await swarm.docker(machine, "volume", "ls", "-q")).not.toContain("shop-pr-1");
    }
    expect((await admin.volume("snapshots", "-q", "shop_db")).split("\n")).toHaveLength(1);
    expect(await query("shop", "select name from stacks")).toBe("shop");
  });

  test("Pebble has seen only the order of the wildcard", () => {
    expect(pebble.orderCount).toBe(1);
  });
});

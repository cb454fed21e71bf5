/**
 * Drains the node of a database under load. `script/test --long` gives PostgreSQL 1 GB of data, and
 * prints the downtime, the duration of the move, the daemons' memory and the pauses of standby updates.
 */

import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { ManagedVolumeJson } from "../../src/features/volumes/model/volume-types.ts";
import { isLong, must, until } from "../lib/command.ts";
import { pidsOf } from "../lib/kill.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { isFullSize } from "../lib/matrix.ts";
import { hasPostgres, loadPostgres } from "../lib/postgres-image.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vdb", 1, 2);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = ""] = swarm.managers;
const timeout = isLong ? 900_000 : 180_000;

const stack = `
services:
  db:
    image: postgres:15
    environment: { POSTGRES_PASSWORD_FILE: /etc/group }
    volumes: [data:/var/lib/postgresql/data]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 2s
      start_period: 5m
      start_interval: 200ms
    stop_signal: SIGINT
    stop_grace_period: 1m
    deploy: { placement: { constraints: [node.role==worker] } }
networks:
  default: { attachable: true }
volumes:
  data:
    labels: { shoal.volume: follow }
`;
/** pgbench exits when the server stops. The script then measures how long the server is away. */
const load = `
  pgbench -n -c 2 -T 3600 2>&1 | grep 'actually processed'
  stopped=$(cut -d ' ' -f 1 /proc/uptime)
  until PGCONNECT_TIMEOUT=2 psql -c 'select 1' >/dev/null 2>&1; do sleep 0.1; done
  echo "away from $stopped to $(cut -d ' ' -f 1 /proc/uptime)"`;

async function deploy(text: string): Promise<void> {
  const path = join(swarm.storage, "stack.yml");
  await writeFile(path, text);
  await services.docker("stack", "deploy", "-d", "--resolve-image=never", "-c", path, "shop");
}

/** Drains the node of a volume and activates it again. Returns the volume's new node. */
async function drainNodeOf(name: string): Promise<string> {
  const { Node: source } = await volumes.get(name);
  await volumes.shoal("node", "drain", "--wait", source);
  await services.docker("node", "update", "--availability", "active", source);
  const { Node: target } = await volumes.get(name);
  expect(target).not.toBe(source);
  return target;
}

async function peakMemory(): Promise<string> {
  const peaks = swarm.workers.map(async (machine) => {
    const [pid] = await pidsOf(swarm.storage, machine, "shoald");
    return /VmHWM:\s*(\d+)/.exec(await readFile(`/proc/${pid}/status`, "utf8"))?.[1];
  });
  return `${(await Promise.all(peaks)).join(" and ")} kB`;
}

test.skipIf(!hasPostgres)("PostgreSQL keeps every acknowledged row", { timeout }, async () => {
  await loadPostgres(swarm);
  await deploy(stack);
  await services.settled("shop_db", 1);
  const login = ["-e", "PGHOST=shop_db", "-e", "PGPASSWORD=root:x:0:", "--network", "shop_default"];
  await services.docker("run", "-d", "--name", "client", ...login, "postgres:15", "sleep", "1d");
  const exec = (script: string) =>
    must("docker", ["exec", "client", "sh", "-ec", script], {
      env: swarm.dockerEnvironment(manager),
      timeoutMs: timeout,
    });
  const query = (sql: string) => exec(`psql -Atc "${sql}"`);
  await until("PostgreSQL to accept clients", () => query("select 1"), 60_000);
  await exec(`pgbench -iq -s ${isFullSize ? 70 : 1}`);
  const running = exec(load);
  const countRows = async () => Number(await query("select count(*) from pgbench_history"));
  await until("the first transactions", async () => (await countRows()) > 100 || null);

  const memoryBefore = await peakMemory();
  const startedAt = performance.now();
  const target = await drainNodeOf("shop_data");
  const moveMs = Math.round(performance.now() - startedAt);
  const report = await running;
  await services.placedOn("shop_db", [target]);

  const acknowledged = Number(/processed: (\d+)/.exec(report)?.[1]);
  expect(acknowledged).toBeGreaterThan(100);
  expect(await countRows()).toBeGreaterThanOrEqual(acknowledged);
  const sums = "(select sum(abalance) from pgbench_accounts) = sum(delta)";
  expect(await query(`select ${sums} from pgbench_history`)).toBe("t");
  expect(await exec("pg_amcheck --install-missing --heapallindexed postgres")).toBe("");
  const { Pauses: movePauses } = await volumes.get("shop_data");
  expect(movePauses?.map(({ Cause }) => Cause)).toEqual(["move"]);
  if (isLong) {
    process.stdout.write(`the move stopped the task for ${movePauses?.[0]?.Seconds} s\n`);
    const size = await must("du", ["-sm", volumes.dataDirectory(target, "shop_data")]);
    const memory = `peak memory ${memoryBefore} before, ${await peakMemory()} after`;
    process.stdout.write(`${report}\ndrained in ${moveMs} ms; ${memory}; MiB: ${size}\n`);
  }

  // The standby copy of the busy database is complete, and has what was acknowledged before it.
  const runCount = isFullSize ? 5 : 1;
  const [rowsBefore, loadedAt] = [await countRows(), Date.now()];
  void exec(load).catch(() => {});
  await deploy(stack.replace("follow }", "follow, shoal.volume.standby: 30s }"));
  const isTaken = ({ Standby, Pauses = [] }: ManagedVolumeJson) =>
    Pauses.length > runCount && Date.parse(Standby?.TakenAt ?? "") > loadedAt;
  const { Pauses: pauses = [], Standby: standby } = await volumes.until(
    "shop_data",
    isTaken,
    timeout,
  );
  if (isLong)
    process.stdout.write(`standby pauses in s: ${pauses.slice(1).map(({ Seconds }) => Seconds)}\n`);
  expect(await countRows()).toBeGreaterThan(rowsBefore);
  await swarm.machine("kill", target);
  await swarm.nodeIs(manager, target, "down");
  await volumes.shoal("volume", "promote", "shop_data");
  await services.placedOn("shop_db", [standby?.Node ?? ""]);
  expect(await until("PostgreSQL to recover", countRows, timeout)).toBeGreaterThanOrEqual(
    rowsBefore,
  );
  expect(await query(`select ${sums} from pgbench_history`)).toBe("t");
  expect(await exec("pg_amcheck --heapallindexed postgres")).toBe("");
  await swarm.machine("start", target);
  await swarm.allReady(manager);
  await services.remove("shop_db");
});

test.skipIf(!existsSync("/usr/bin/sqlite3"))(
  "SQLite in WAL mode keeps every acknowledged row",
  { timeout },
  async () => {
    const binds = ["/usr", "/lib", "/lib64"]
      .filter((path) => existsSync(path))
      .flatMap((path) => ["--mount", `type=bind,source=${path},target=${path},readonly`]);
    const flags = [...binds, "--constraint", "node.role==worker", "--stop-signal", "KILL"];
    // The writer is killed, so the log has not been merged into the database when it moves.
    const script = `{
      echo 'pragma journal_mode=wal; create table if not exists t(id integer primary key, data);'
      while :; do echo "insert into t(data) values (randomblob(500)); select 'row ' || max(id) from t;"; sleep 0.01; done
    } | /usr/bin/stdbuf -oL /usr/bin/sqlite3 /data/db`;
    const mount = managedMount("lite", "shoal.volume=follow");
    await services.create("lite", [...flags, ...mount], "sh", "-c", script);
    await services.printed("lite", /row 20/);
    const target = await drainNodeOf("lite");
    const [task] = await services.settled("lite", 1);
    await services.printed(task?.ID ?? "", /row/);
    const rows = (await services.printed("lite", /row/)).match(/row \d+/g) ?? [];
    // A copy that lacked a row would have acknowledged its number again.
    expect(new Set(rows).size).toBe(rows.length);
    await services.remove("lite");
    await services.containersGone("lite");
    const database = join(volumes.dataDirectory(target, "lite"), "db");
    const checks = `pragma integrity_check; select count(*) >= ${rows.length} from t`;
    expect(await must("sqlite3", [database, checks])).toBe("ok\n1");
  },
);

/**
 * Runs examples/patroni under pgbench through a power cut of the primary's node,
 * a partition, a rolling update, a power cut of all members, a drain and the loss of a node.
 */
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { checkout, isLong, must, until } from "../lib/command.ts";
import {
  hasEtcd,
  hasPatroni,
  importEtcd,
  importHaproxy,
  importPatroniBase,
} from "../lib/example-images.ts";
import { ManagedVolumes } from "../lib/managed-volumes.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const recoveryMsMax = 180_000;
const database =
  "host=pg_primary user=postgres password=secret connect_timeout=2 tcp_user_timeout=5000 keepalives_idle=2 keepalives_interval=1";
/** Each client chooses the ID of its row, and logs it with the time after the commit has returned. */
const loadScript = `
echo 'read now rest </proc/uptime; echo $1 $now >>/tmp/acknowledged' >/tmp/log.sh
printf '%s\\n' '\\set id random(1, 1000000000000000)' 'INSERT INTO writes VALUES (:id);' '\\shell sh /tmp/log.sh :id' >/tmp/insert.sql
for client in 1 2 3 4; do
  while :; do pgbench -n -R 25 -T 3600 --random-seed rand -f /tmp/insert.sql "$0"; sleep 0.2; done &
done
wait`;

interface Member {
  readonly Member: string;
  readonly Role: string;
}

describe.runIf(isLong && hasEtcd && hasPatroni)("Patroni", { timeout: 600_000 }, () => {
  // The members run on the managers. The worker runs the client, and is the target of the drain.
  const swarm = testSwarm("patroni", 3, 1);
  const [first = ""] = swarm.managers;
  const [worker = ""] = swarm.workers;
  const volumes = new ManagedVolumes(swarm);
  let services = new Services(swarm);

  const inClient = (...command: string[]) => swarm.docker(worker, "exec", "client", ...command);
  const query = (sql: string) =>
    until(sql, () => inClient("psql", "-Atc", sql, database), recoveryMsMax);

  async function deploy(example: string, stack: string): Promise<void> {
    const file = join(checkout, "examples", example, "stack.yml");
    await must("docker", ["stack", "deploy", "-d", "--resolve-image=never", "-c", file, stack], {
      env: { ...swarm.dockerEnvironment(first), ETCD_IMAGE: "etcd:test" },
    });
  }

  /** Waits until two members stream from the primary, one of them synchronously. */
  async function waitForReplicas(): Promise<void> {
    const sql = "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 1";
    const isComplete = async () => (await query(sql)) === "async\nsync" || null;
    await until("two replicas", isComplete, recoveryMsMax);
  }

  /** Returns the primary and its node, and directs further commands to another manager. */
  async function findPrimary(): Promise<{ readonly name: string; readonly node: string }> {
    const list = ["exec", "pg_db.1", "sh", "/entrypoint.sh", "patronictl", "list", "-f", "json"];
    const members = JSON.parse(await services.docker(...list)) as readonly Member[];
    const name = members.find(({ Role }) => Role === "Leader")?.Member ?? "";
    const { Node: node } = await volumes.get(name);
    volumes.manager = swarm.managers.find((machine) => machine !== node) ?? "";
    services = new Services(swarm, volumes.manager);
    return { name, node };
  }

  async function readLog(): Promise<readonly { readonly id: string; readonly at: number }[]> {
    const lines = (await inClient("cat", "/tmp/acknowledged")).split("\n");
    return lines.map((line) => line.split(" ")).map(([id = "", at]) => ({ id, at: Number(at) }));
  }

  async function waitForWrites(): Promise<number> {
    const { length: before } = await until("the first write", readLog);
    const hasGrown = async () => (await readLog()).length > before + 100 || null;
    await until("100 more acknowledged writes", hasGrown, recoveryMsMax);
    return before;
  }

  /** Runs a fault under load, checks every acknowledged row, and prints the longest pause. */
  async function expectNoLoss(name: string, fault: () => Promise<void>): Promise<void> {
    const start = await waitForWrites();
    await swarm.explained(fault);
    await waitForReplicas();
    await waitForWrites();
    const log = await readLog();
    const stored = new Set((await query("SELECT id FROM writes")).split("\n"));
    expect(log.filter(({ id }) => !stored.has(id))).toEqual([]);
    const times = log.slice(start).map(({ at }) => at);
    const pause = times.reduce((max, at, i) => Math.max(max, at - (times[i - 1] ?? at)), 0);
    process.stdout.write(
      `${name}: ${pause.toFixed(1)} s without writes, ${log.length} rows checked\n`,
    );
  }

  beforeAll(async () => {
    await services.docker("node", "update", "--availability", "pause", worker);
    const startEtcd = importEtcd(services).then(() => deploy("etcd", "kv"));
    await Promise.all([
      startEtcd,
      importHaproxy(services, "haproxy:3.0"),
      importPatroniBase(services, "postgres:15-bookworm"),
    ]);
    await services.docker("build", "-t", "patroni:15", join(checkout, "examples/patroni"));
    for (const name of ["postgres", "replication", "patroni"]) {
      await swarm.dockerRun(first, ["secret", "create", `${name}-password`, "-"], "secret\n");
    }
    await deploy("patroni", "pg");
    const archive = join(swarm.storage, "client.tar");
    await services.docker("save", "-o", archive, "postgres:15-bookworm");
    await swarm.docker(worker, "load", "-i", archive);
    await services.settled("pg_db", 3, recoveryMsMax);
    const client = ["--name", "client", "--network", "pg_clients", "postgres:15-bookworm"];
    await swarm.docker(worker, "run", "-d", ...client, "sleep", "1d");
    await waitForReplicas();
    await query("CREATE TABLE IF NOT EXISTS writes (id bigint)");
    await swarm.docker(worker, "exec", "-d", "client", "sh", "-c", loadScript, database);
  }, 600_000);

  test("the database survives a power cut of the primary's node, which then rejoins", async () => {
    const { name, node } = await findPrimary();
    await expectNoLoss("power cut", async () => {
      await swarm.machine("kill", node);
      await waitForWrites();
      await swarm.machine("start", node);
    });
    expect((await findPrimary()).name).not.toBe(name);
    expect((await volumes.get(name)).Node).toBe(node);
  });

  test("it survives a partition of the primary's node", async () => {
    const { name, node } = await findPrimary();
    await expectNoLoss("partition", async () => {
      await swarm.machine("fault", node, "partition");
      await waitForWrites();
      await swarm.machine("heal");
    });
    expect((await findPrimary()).name).not.toBe(name);
  });

  test("it survives a rolling update", async () => {
    await expectNoLoss("rolling update", async () => {
      await services.update("pg_db", "--force");
      await services.updated("pg_db", "completed", 2 * recoveryMsMax);
    });
  });

  test("it survives a power cut of all members", async () => {
    await expectNoLoss("power cut of all members", async () => {
      await swarm.machine("kill", ...swarm.managers);
      await swarm.machine("start", ...swarm.managers);
    });
  });

  test("it survives a drain of the primary's node", async () => {
    const { name, node } = await findPrimary();
    await services.docker("node", "update", "--availability", "active", worker);
    await expectNoLoss("drain", async () => {
      await volumes.shoal("node", "drain", "--wait", node);
    });
    expect((await volumes.get(name)).Node).toBe(worker);
    await services.docker("node", "update", "--availability", "active", node);
  });

  test("a member whose node is lost starts again from the primary", async () => {
    const members = await Promise.all([1, 2, 3].map((slot) => volumes.get(`pg_db-${slot}`)));
    const { Name: name = "", Node: node = "" } = members.find(({ Node }) => Node !== worker) ?? {};
    volumes.manager = swarm.managers.find((machine) => machine !== node) ?? "";
    await expectNoLoss("loss of a node", async () => {
      await swarm.machine("kill", node);
      await swarm.nodeIs(volumes.manager, node, "down");
      await waitForWrites();
      await volumes.shoal("volume", "forget", name);
      await volumes.until(name, ({ Node }) => Node !== node && Node !== "");
      const sql = `SELECT 1 FROM pg_stat_replication WHERE application_name = '${name}' AND reply_time > now() - interval '1 s'`;
      await until("the new member", async () => (await query(sql)) || null, recoveryMsMax);
    });
  });
});

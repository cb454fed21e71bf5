/**
 * Gives examples/postgres a user namespace under pgbench, moves it, backs it up, restores it, and
 * takes the namespace away. It needs `script/test --long` and Debian's postgresql-15.
 */
import { mkdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { BackupCommands } from "../lib/backup-commands.ts";
import { checkout, isLong, must, until } from "../lib/command.ts";
import { ManagedVolumes } from "../lib/managed-volumes.ts";
import { hasPostgres, loadPostgres } from "../lib/postgres-image.ts";
import { testSwarm } from "../lib/test-swarm.ts";

describe.runIf(isLong && hasPostgres)("with --long and postgresql-15", { timeout: 300_000 }, () => {
  const swarm = testSwarm("pguserns", 1, 1);
  const [manager = "", worker = ""] = swarm.machines;
  const shoal = new BackupCommands(swarm, manager);
  const docker = (...args: string[]) => swarm.docker(manager, ...args);
  let node = worker;
  let container = "";

  const exec = (...command: string[]) => swarm.docker(node, "exec", container, ...command);
  const query = async (sql: string) => Number(await exec("psql", "-Atc", sql));
  const countRows = () => query("select count(*) from pgbench_history");

  /** Waits for the next task on `machine`, and returns the UID that its server has on the host. */
  async function awaitTask(machine: string): Promise<number> {
    const notOn = swarm.machines.filter((name) => name !== machine);
    const findNext = async () => {
      const [task] = await swarm.converged(manager, "shop_db", 1, { notOn });
      const id = task?.Status.ContainerStatus?.ContainerID ?? container;
      return id === container ? null : id;
    };
    container = await until("the next task", findNext, 120_000);
    node = machine;
    return 999 + Number(await exec("awk", "{print $2}", "/proc/1/uid_map"));
  }

  /** Acts under load. Returns the number of rows that were acknowledged until the server stopped. */
  async function interrupt(act: () => Promise<unknown>): Promise<number> {
    const before = await countRows();
    const address = (await swarm.addresses()).get(node) ?? "";
    const client = `run --rm --network host -e PGPASSWORD=sesame postgres:15 pgbench -n -c2 -T200 -h ${address}`;
    const load = swarm.dockerRun(manager, client.split(" "));
    await until("transactions", async () => (await countRows()) > before + 200 || null, 60_000);
    await act();
    const { out, err } = await load;
    expect(err).toContain("aborted");
    return before + Number(/actually processed: (\d+)/.exec(out)?.[1]);
  }

  async function expectIntact(acknowledged: number): Promise<void> {
    expect(await countRows()).toBeGreaterThanOrEqual(acknowledged);
    const balance = await query("select sum(abalance) from pgbench_accounts");
    expect(await query("select sum(delta) from pgbench_history")).toBe(balance);
    const data = new ManagedVolumes(swarm).dataDirectory(node, "shop_db");
    const others = "-ignore_readdir_race ! ( -uid 999 -gid 999 )".split(" ");
    expect(await must("find", [data, ...others])).toBe(join(data, "note"));
    expect(await stat(join(data, "note"))).toMatchObject({ uid: 0, gid: 0 });
  }

  const setLabel = (value: string) =>
    docker("service", "update", "-d", "--label-add", `shoal.userns=${value}`, "shop_db");

  beforeAll(async () => {
    await loadPostgres(swarm);
    const repository = join(swarm.storage, "repository");
    await mkdir(repository);
    await shoal.createSecret("offsite", {
      RESTIC_REPOSITORY: repository,
      RESTIC_PASSWORD: "b4ckup",
    });
    await swarm.dockerRun(manager, ["secret", "create", "shop_db_password", "-"], "sesame");
    await docker("node", "update", "--availability", "pause", manager);
    const file = join(checkout, "examples/postgres/stack.yml");
    await docker("stack", "deploy", "--resolve-image=never", "-c", file, "shop");
    await awaitTask(worker);
    const port = "mode=host,published=5432,target=5432";
    await docker("service", "update", "-d", "--publish-add", port, "shop_db");
    await awaitTask(worker);
    await docker("node", "update", "--availability", "active", manager);
    await exec("sh", "-c", "pgbench -iq -s 2 && touch $PGDATA/note");
  }, 300_000);

  test("it is switched on", async () => {
    const acknowledged = await interrupt(() => setLabel("on"));
    expect(await awaitTask(worker)).toBeGreaterThan(65_535);
    await expectIntact(acknowledged);
  });

  test("its node is drained", async () => {
    const acknowledged = await interrupt(() =>
      docker("node", "update", "--availability", "drain", worker),
    );
    expect(await awaitTask(manager)).toBeGreaterThan(65_535);
    await expectIntact(acknowledged);
  });

  test("it is backed up and restored", async () => {
    let beforeBackup = 0;
    await interrupt(async () => {
      beforeBackup = await countRows();
      await shoal.volume("backup", "shop_db");
      await exec("psql", "-c", "delete from pgbench_history");
      await shoal.volume("restore", "shop_db");
    });
    expect(await awaitTask(manager)).toBeGreaterThan(65_535);
    await expectIntact(beforeBackup);
  });

  test("it is switched off", async () => {
    const acknowledged = await interrupt(() => setLabel("off"));
    expect(await awaitTask(manager)).toBe(999);
    await expectIntact(acknowledged);
    expect(await exec("pg_amcheck", "--install-missing", "--heapallindexed", "postgres")).toBe("");
  });
});

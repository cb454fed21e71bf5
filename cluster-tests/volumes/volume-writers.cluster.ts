/** Ordinary slips that would put two writers on one volume. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { checkout, must, until } from "../lib/command.ts";
import { ManagedVolumes, managedMount } from "../lib/managed-volumes.ts";
import { hasPostgres, loadPostgres } from "../lib/postgres-image.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vwr", 1, 1);
const services = new Services(swarm);
const volumes = new ManagedVolumes(swarm);
const [manager = "", worker = ""] = swarm.machines;

/** Appends its hostname to a file, and continues to do so for 2 seconds after the stop signal. */
const slowWriter =
  "w() { hostname >> /data/log; sleep 0.1; }; trap 'for i in `seq 20`; do w; done; exit' TERM; while :; do w; done";

/** Waits until `count` containers have written, and returns the log without repeated lines. */
function readTurns(name: string, count: number): Promise<readonly string[]> {
  return until(`${count} writers of ${name}`, async () => {
    const path = join(volumes.dataDirectory((await volumes.get(name)).Node, name), "log");
    const lines = (await readFile(path, "utf8")).split("\n").slice(0, -1);
    const turns = lines.filter((line, index) => line !== lines[index - 1]);
    return new Set(turns).size >= count ? turns : null;
  });
}

test("a renamed service starts after its old task has stopped", async () => {
  const service = { image: "busybox", command: ["sh", "-c", slowWriter], volumes: ["db:/data"] };
  const declared = { db: { labels: { "shoal.volume": "follow" } } };
  await volumes.deploy("ren", { services: { db: service }, volumes: declared });
  await readTurns("ren_db", 1);
  await volumes.deploy("ren", { services: { database: service }, volumes: declared }, "--prune");
  await services.containersGone("ren_db");
  expect(await readTurns("ren_db", 2)).toHaveLength(2);
  await services.remove("ren_database");
});

test("the files of a database give an unlabeled volume one writer", async () => {
  const script = `touch /data/PG_VERSION; ${slowWriter}`;
  const onWorker = { placement: { constraints: ["node.role==worker"] } };
  const db = (deploy: object = {}, version = "1") => ({
    image: "busybox",
    command: ["sh", "-c", script],
    environment: { version },
    volumes: ["db:/data"],
    deploy: { ...onWorker, update_config: { order: "start-first", monitor: "1s" }, ...deploy },
  });
  const tool = { ...db(), command: "sleep 1d", stop_signal: "KILL" };
  const file = (services: object) => ({ services, volumes: { db: { name: "files" } } });
  const countTurns = (count: number) =>
    until(`${count} writers`, async () => {
      const log = await readFile(join(volumes.dataDirectory(worker, "files"), "log"), "utf8");
      const turns = log
        .split("\n")
        .slice(0, -1)
        .filter((line, index, all) => line !== all[index - 1]);
      return new Set(turns).size >= count ? turns.length : null;
    });
  await volumes.deploy("fil", file({ db: db(), tool }));
  await services.settled("fil_tool", 1);
  await countTurns(1);
  await volumes.deploy("fil", file({ db: db({}, "2") }));
  expect(await countTurns(2)).toBe(2);

  await services.docker("service", "scale", "-d", "fil_db=2");
  await volumes.follow(await volumes.explained("fil_db", /waiting for task fil_db.1/), /scale/);
  await services.settled("fil_db", 1);
  await volumes.deploy("fil", file({ orphaning: db() }));
  await volumes.explained("fil_orphaning", /waiting for the task of service fil_db to stop/);
  expect(
    await swarm.dockerRun(worker, ["run", "--rm", "-v", "files:/d", "busybox", "true"]),
  ).toMatchObject({
    code: 125,
    err: expect.stringContaining("volume files holds a database (PostgreSQL)"),
  });
  await services.remove("fil_db");
  expect(await countTurns(3)).toBe(3);
  await services.remove("fil_orphaning", "fil_tool");
});

test("a project's database is renamed with --prune, and shared with no other stack", async () => {
  const path = join(swarm.storage, "compose.json");
  const deploy = async (name: string, ...flags: string[]) => {
    const command = ["sh", "-c", `touch /data/PG_VERSION; ${slowWriter}`];
    const service = { image: "busybox", command, hostname: name, volumes: ["db:/data"] };
    await writeFile(
      path,
      JSON.stringify({ services: { [name]: service }, volumes: { db: { name: "proj" } } }),
    );
    return await volumes.run("stack", "deploy", "-f", path, ...flags);
  };
  const refusal = (text: string) => ({ code: 1, err: expect.stringContaining(text) });
  expect(await deploy("db", "pro")).toMatchObject({ code: 0 });
  expect(await deploy("pg", "pro")).toMatchObject(refusal("deploy with --prune"));
  expect(await deploy("db", "stage")).toMatchObject(refusal("the task of service pro_db has it"));
  expect(await deploy("pg", "--prune", "pro")).toMatchObject({
    code: 0,
    out: expect.stringContaining("Service pro_db is removed before pro_pg gets its data"),
  });
  expect(await readTurns("proj", 2)).toEqual(["db", "pg"]);
  await services.remove("pro_pg");
});

test("an exclusive service shares its volume with no replica, job or container", async () => {
  const flags = ["--label", "shoal.exclusive=wait", "--constraint", "node.role==worker"];
  const mount = managedMount("solo", "shoal.volume=follow");
  await services.create("solo", [...flags, ...mount], "sh", "-c", slowWriter);
  await readTurns("solo", 1);

  const scaled = await swarm.dockerRun(manager, ["service", "scale", "-d", "solo=2"]);
  expect(scaled.err).toContain("volume solo allows one writer, but 2 tasks mount it writable");
  await volumes.follow(await volumes.explained("solo", /another replica has it/), /scale/);
  const run = (option: string) =>
    swarm.dockerRun(worker, ["run", "--rm", "-v", `solo:/data:${option}`, "busybox", "true"]);
  expect(await run("rw")).toMatchObject({
    code: 125,
    err: expect.stringContaining("allows one writer"),
  });
  expect(await run("ro")).toMatchObject({ code: 0 });
  const job = ["--mode", "replicated-job", ...managedMount("solo")];
  await services.create("solo-job", job, "sh", "-c", "echo job >> /data/log");
  await volumes.explained("solo-job", /a task of service solo has it/);
  expect(await readTurns("solo", 1)).toHaveLength(1);

  await services.docker("service", "scale", "-d", "solo=0");
  expect(await readTurns("solo", 2)).toEqual([expect.any(String), "job"]);
  await swarm.docker(
    worker,
    "run",
    "-d",
    "--name",
    "by-hand",
    "-v",
    "solo:/data",
    "busybox",
    "sleep",
    "1d",
  );
  await services.docker("service", "scale", "-d", "solo=1");
  await volumes.explained("solo", /waiting for container by-hand/);
  await swarm.docker(worker, "rm", "-f", "by-hand");
  expect(await readTurns("solo", 3)).toHaveLength(3);
  await services.remove("solo", "solo-job");
});

test("scale, plan and explain warn about a second writer, and plan about another volume", async () => {
  const file = (replicas: number, name: string) => ({
    services: {
      app: {
        image: "busybox",
        command: "sleep 1d",
        stop_signal: "KILL",
        volumes: [`${name}:/data`],
        deploy: { replicas },
      },
    },
    volumes: { [name]: { labels: { "shoal.volume": "pinned" } } },
  });
  const plan = async (content: object) => {
    const path = join(swarm.storage, "plan.json");
    await writeFile(path, JSON.stringify(content));
    return (await volumes.run("stack", "plan", "--resolve-image=never", "-c", path, "two")).out;
  };
  await volumes.deploy("two", file(1, "db"));
  await services.settled("two_app", 1);
  const warning = "volume two_db gains a second writer";
  expect(await plan(file(2, "db"))).toContain(warning);
  expect(await plan(file(1, "db2"))).toContain(
    "get the new, empty volume two_db2 instead of the data of volume two_db",
  );
  expect((await swarm.dockerRun(manager, ["service", "scale", "-d", "two_app=2"])).err).toContain(
    warning,
  );
  await services.settled("two_app", 2);
  await volumes.explained("two_app", /another task also writes to volume two_db/);
  await services.remove("two_app");
});

/** Restarts pgbench whenever the server has gone, and prints the number of its acknowledged transactions. */
const load = `
  while [ ! -e /tmp/stop ]; do
    PGCONNECT_TIMEOUT=1 pgbench -n -c 2 -R 200 -T 2 2>&1 | grep 'actually processed' || sleep 0.2
  done`;

test.skipIf(!hasPostgres)(
  "the PostgreSQL example loses no row through ordinary slips",
  async () => {
    await loadPostgres(swarm);
    await swarm.dockerRun(manager, ["secret", "create", "shop_db_password", "-"], "sesame");
    const example = await readFile(join(checkout, "examples/postgres/stack.yml"), "utf8");
    const path = join(swarm.storage, "example.yml");
    const deploy = async (name: string, ...flags: string[]) => {
      const extras =
        "    ports: [5432:5432]\n    deploy: { placement: { constraints: [node.role==worker] } }";
      await writeFile(
        path,
        example.replace("services:\n  db:", `services:\n  ${name}:\n${extras}`),
      );
      await services.docker(
        "stack",
        "deploy",
        "-d",
        "--resolve-image=never",
        ...flags,
        "-c",
        path,
        "shop",
      );
    };
    await deploy("db");
    const login = ["-e", "PGHOST=127.0.0.1", "-e", "PGPASSWORD=sesame", "--network", "host"];
    await services.docker("run", "-d", "--name", "client", ...login, "postgres:15", "sleep", "1d");
    const exec = (script: string) =>
      must("docker", ["exec", "client", "sh", "-ec", script], {
        env: swarm.dockerEnvironment(manager),
        timeoutMs: 170_000,
      });
    const query = (sql: string) => exec(`PGCONNECT_TIMEOUT=2 psql -Atc "${sql}"`);
    const countRows = async () => Number(await query("select count(*) from pgbench_history"));
    const takesWrites = async () => {
      const before = await until("the database", countRows, 60_000);
      await until("new rows", async () => (await countRows()) > before + 20 || null, 60_000);
    };
    await until("PostgreSQL to accept clients", () => query("select 1"), 60_000);
    await exec("pgbench -iq");
    const running = exec(load);
    await takesWrites();

    await services.docker("service", "scale", "-d", "shop_db=2");
    const waiting = await volumes.explained("shop_db", /allows one writer/);
    await takesWrites();
    await volumes.follow(waiting, /scale/);

    const canary = [
      "service",
      "update",
      "-d",
      "--label-add",
      "shoal.canary=1",
      "--force",
      "shop_db",
    ];
    expect((await swarm.dockerRun(manager, canary)).err).toContain("would write to volume shop_db");
    await services.update(
      "shop_db",
      "--update-order",
      "start-first",
      "--update-monitor",
      "1s",
      "--force",
    );
    await services.updated("shop_db", "completed", 60_000);
    await takesWrites();

    await deploy("database", "--prune");
    await services.settled("shop_database", 1, 60_000);
    await takesWrites();

    await services.docker("stack", "rm", "shop");
    await services.containersGone("shop_database");
    for (const machine of swarm.machines) {
      await swarm.docker(machine, "system", "prune", "-af", "--volumes");
      await swarm.docker(machine, "volume", "prune", "-af");
    }
    await until("the stack to be deployed again", () => deploy("db").then(() => true));
    await takesWrites();

    await exec("touch /tmp/stop");
    const counts = [...(await running).matchAll(/processed: (\d+)/g)].map(([, count]) =>
      Number(count),
    );
    const acknowledged = counts.reduce((sum, count) => sum + count, 0);
    expect(acknowledged).toBeGreaterThan(100);
    expect(await countRows()).toBeGreaterThanOrEqual(acknowledged);
    const sums = "(select sum(abalance) from pgbench_accounts) = sum(delta)";
    expect(await query(`select ${sums} from pgbench_history`)).toBe("t");
    expect(await exec("pg_amcheck --install-missing --heapallindexed postgres")).toBe("");
  },
);

/**
 * Runs examples/postgres under pgbench, destroys its node, and restores the database on another node
 * and on a new swarm. It needs `script/test --long` and Debian's postgresql-15. The repository is on
 * MinIO if `minio` is in PATH, and otherwise on SFTP, which needs openssh-sftp-server.
 */
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { BackupCommands } from "../lib/backup-commands.ts";
import { checkout, isLong, must, programs, run, until } from "../lib/command.ts";
import { hasPostgres, loadPostgres } from "../lib/postgres-image.ts";
import { Swarm } from "../lib/swarm.ts";

/** pgbench creates 15 MB of data for each unit. */
const scale = process.env["PGBENCH_SCALE"] ?? "5";
const minio = (await run("sh", ["-c", "command -v minio"])).out.trim();
const swarm = new Swarm("pgbackup", 1, 3);
const [manager = "", first = "", second = "", spare = ""] = swarm.machines;
const shoal = new BackupCommands(swarm, manager);
const stackFile = join(checkout, "examples/postgres/stack.yml");
const serverDirectory = join(swarm.storage, "server");

/** Runs a program of the host on the manager's network. */
async function startServer(volumes: readonly string[], ...command: string[]): Promise<void> {
  const mounts = ["/:/host:ro", `${serverDirectory}:/host/mnt`, "/dev:/host/dev", ...volumes];
  const options = ["-d", "--network", "host", ...mounts.flatMap((mount) => ["-v", mount])];
  await swarm.docker(manager, "run", ...options, "busybox", "chroot", "/host", ...command);
}

async function startMinio(address: string): Promise<Record<string, string>> {
  const env = ["MINIO_ROOT_USER=shoal", "MINIO_ROOT_PASSWORD=s3-secret-key", "MINIO_UPDATE=off"];
  const flags = ["--address", `${address}:9000`, "--certs-dir", "/mnt/certs"];
  await startServer([], "env", ...env, minio, "server", ...flags, "/mnt/buckets");
  const url = `http://${address}:9000`;
  await until("MinIO", async () => (await fetch(`${url}/minio/health/cluster`)).ok || null, 60_000);
  return {
    RESTIC_REPOSITORY: `s3:${url}/backups`,
    AWS_ACCESS_KEY_ID: "shoal",
    AWS_SECRET_ACCESS_KEY: "s3-secret-key",
  };
}

async function startSftp(address: string): Promise<Record<string, string>> {
  const home = join(serverDirectory, "home");
  const key = join(serverDirectory, "key");
  await mkdir(join(home, ".ssh"), { recursive: true, mode: 0o700 });
  await must("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", key]);
  await must("cp", [`${key}.pub`, join(home, ".ssh/authorized_keys")]);
  await must("dropbearkey", ["-t", "ed25519", "-f", join(serverDirectory, "host-key")]);
  const flags = ["-FEs", "-r", "/mnt/host-key", "-p", `${address}:2222`];
  await startServer([`${home}:/host/root`], "/usr/sbin/dropbear", ...flags);
  const scan = async () => (await must("ssh-keyscan", ["-p", "2222", address])) || null;
  return {
    RESTIC_REPOSITORY: `sftp://root@${address}:2222//mnt/repository`,
    SSH_PRIVATE_KEY: await readFile(key, "utf8"),
    SSH_KNOWN_HOSTS: await until("the SSH server", scan),
  };
}

async function deploy(machine: string): Promise<void> {
  await swarm.dockerRun(machine, ["secret", "create", "shop_db_password", "-"], "sesame");
  await swarm.docker(machine, "stack", "deploy", "--resolve-image=never", "-c", stackFile, "shop");
}

/** Waits until the database is healthy on `node`. Returns a function that runs a command in it. */
async function connect(machine: string, node: string) {
  const notOn = swarm.machines.filter((name) => name !== node);
  const [task] = await swarm.converged(machine, "shop_db", 1, { notOn, timeoutMs: 120_000 });
  const container = task?.Status.ContainerStatus?.ContainerID ?? "";
  const env = swarm.dockerEnvironment(node);
  return (...command: string[]) =>
    must("docker", ["exec", container, ...command], { env, timeoutMs: 300_000 });
}

type Exec = Awaited<ReturnType<typeof connect>>;

async function countTransactions(exec: Exec): Promise<number> {
  return Number(await exec("psql", "-Atc", "select count(*) from pgbench_history"));
}

/** Every pgbench transaction adds the same amount to each of its four tables. */
async function expectConsistent(exec: Exec): Promise<void> {
  const sums = `select count(distinct total) from (
    select sum(abalance) as total from pgbench_accounts union all
    select sum(tbalance) from pgbench_tellers union all
    select sum(bbalance) from pgbench_branches union all
    select sum(delta) from pgbench_history) as sums`;
  expect(await exec("psql", "-Atc", sums)).toBe("1");
  expect(await exec("pg_amcheck", "--install-missing", "--heapallindexed", "postgres")).toBe("");
}

const title = `with --long and postgresql-15, on ${minio === "" ? "SFTP" : "S3"}`;

describe.runIf(isLong && hasPostgres)(title, { timeout: 600_000 }, () => {
  let repository: Record<string, string> = {};
  let acknowledged = 0;
  let restored = 0;

  beforeAll(async () => {
    await swarm.make();
    await swarm.loadBusybox();
    await loadPostgres(swarm);
    await mkdir(serverDirectory);
    const address = (await swarm.addresses()).get(manager) ?? "";
    const server = await (minio === "" ? startSftp(address) : startMinio(address));
    repository = { ...server, RESTIC_PASSWORD: "b4ckup-passphrase" };
    await swarm.docker(spare, "swarm", "leave");
    for (const node of [manager, second]) {
      await swarm.docker(manager, "node", "update", "--availability", "pause", node);
    }
  });
  afterAll(() => swarm.destroy());

  test("a backup under pgbench interrupts no connection", async ({ annotate }) => {
    await shoal.createSecret("offsite", repository);
    await deploy(manager);
    const exec = await connect(manager, first);
    await exec("pgbench", "-iq", "-s", scale);
    await exec("psql", "-c", "create table orders as select 42 as id");
    let isLoadRunning = true;
    // The load ends with an error when the next test destroys the node.
    void exec("pgbench", "-c", "2", "-T", "600")
      .catch(() => {})
      .finally(() => (isLoadRunning = false));
    acknowledged = await until("transactions", async () => {
      const count = await countTransactions(exec);
      return count > 500 ? count : null;
    });
    await annotate(await shoal.volume("backup", "shop_db"));
    const filters = [
      "--filter",
      "event=pause",
      "--filter",
      "event=unpause",
      "--format={{.Action}} {{.TimeNano}}",
    ];
    await annotate(await swarm.docker(first, "events", "--since=1h", "--until=0s", ...filters));
    expect(isLoadRunning).toBe(true);
  });

  test("after its node is destroyed, the database is restored on another node", async ({
    annotate,
  }) => {
    await swarm.machine("rm", "-f", first);
    await swarm.docker(manager, "node", "update", "--availability", "active", second);
    await until("the advice to restore", async () => {
      const { out } = await shoal.run("service", "explain", "shop_db");
      return out.includes("shoal volume restore shop_db") || null;
    });
    await annotate(await shoal.volume("restore", "shop_db"));
    const exec = await connect(manager, second);
    restored = await countTransactions(exec);
    expect(restored).toBeGreaterThanOrEqual(acknowledged);
    await expectConsistent(exec);
  });

  test("the manual's commands copy a deleted row from a restored volume", async () => {
    const exec = await connect(manager, second);
    await exec("psql", "-c", "delete from orders");
    await shoal.volume("restore", "shop_db", "--as", "shop_db_old");
    const page = await readFile(join(checkout, "docs/operate/recover-data.md"), "utf8");
    const blocks = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = ""]) => block);
    const commands = blocks.filter((block) => /^job shop_/m.test(block)).join("");
    const env = { ...swarm.dockerEnvironment(manager), PATH: `${programs}:${process.env["PATH"]}` };
    const script = commands.replaceAll("postgres:17", "postgres:15");
    await must("sh", ["-ec", script], { env, timeoutMs: 120_000 });
    for (const [job, text] of [
      ["shop_read", "(1 row)"],
      ["shop_copy", "COPY 1"],
    ] as const) {
      const hasText = async () => (await shoal.run("service", "logs", job)).out.includes(text);
      await until(`the result of ${job}`, async () => (await hasText()) || null, 120_000);
    }
    expect(await exec("psql", "-Atc", "select id from orders")).toBe("42");
  });

  test("a new swarm restores the database with nothing but the secret", async () => {
    await swarm.docker(
      spare,
      "swarm",
      "init",
      "--advertise-addr",
      await swarm.machine("ip", spare),
    );
    const newSwarm = new BackupCommands(swarm, spare);
    await newSwarm.createSecret("offsite", repository);
    expect((await newSwarm.volume("snapshots", "-q", "shop_db")).split("\n")).toHaveLength(1);
    await newSwarm.volume("restore", "shop_db");
    await deploy(spare);
    const exec = await connect(spare, spare);
    expect(await countTransactions(exec)).toBe(restored);
    await expectConsistent(exec);
  });

  test("restic alone checks the repository and restores the files", async () => {
    const local = minio === "" ? { RESTIC_REPOSITORY: join(serverDirectory, "repository") } : {};
    const options = { env: { ...repository, ...local }, timeoutMs: 300_000 };
    const target = join(swarm.storage, "plain");
    await must("restic", ["--no-cache", "check", "--read-data"], options);
    const selection = ["latest", "--host", "shop_db", "--tag", "shoal"];
    await must("restic", ["--no-cache", "restore", ...selection, "--target", target], options);
    expect(await readFile(join(target, "data/PG_VERSION"), "utf8")).toBe("15\n");
  });
});

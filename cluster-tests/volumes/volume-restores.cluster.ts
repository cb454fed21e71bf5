/**
 * Restores volumes after ordinary slips, on two swarms that share a repository. Where a message
 * advises a command, the test runs that command.
 */
import { existsSync } from "node:fs";
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import {
  createTestRepository,
  testPassword,
} from "../../src/features/volumes/backup/adapters/testing/repository.ts";
import { BackupCommands } from "../lib/backup-commands.ts";
import { isLong, must, programs, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vrestore", 1, 1);
const [production = "", staging = ""] = swarm.machines;
const shoal = new BackupCommands(swarm, production);
const other = new BackupCommands(swarm, staging);
const path = (name: string) => join(swarm.storage, name);
const repository = { RESTIC_REPOSITORY: path("repo"), RESTIC_PASSWORD: testPassword };
const scratch = path(`machines/${production}/data/restic/scratch`);
const shell = (script: string) => must("sh", ["-ec", script], { env: repository });

beforeAll(async () => {
  createTestRepository(repository.RESTIC_REPOSITORY);
  await swarm.docker(staging, "swarm", "leave");
  await swarm.docker(production, "node", "rm", "--force", staging);
  await swarm.docker(
    staging,
    "swarm",
    "init",
    "--advertise-addr",
    await swarm.machine("ip", staging),
  );
  for (const commands of [shoal, other]) await commands.createSecret("offsite", repository);
});

/** Deploys a stack whose service `db` has the volume `db`. */
async function deploy(machine: string, stack: string, secret = "offsite"): Promise<void> {
  const labels = {
    "shoal.backup": secret,
    "shoal.backup.keep": "1",
    "shoal.backup.schedule": "off",
  };
  const db = {
    image: "busybox",
    command: "sleep 1d",
    stop_grace_period: "0s",
    volumes: ["db:/data"],
  };
  await writeFile(
    path("stack.yml"),
    JSON.stringify({ services: { db }, volumes: { db: { labels } } }),
  );
  await swarm.docker(
    machine,
    "stack",
    "deploy",
    "--resolve-image=never",
    "-c",
    path("stack.yml"),
    stack,
  );
  await swarm.converged(machine, `${stack}_db`, 1);
}

async function removeStackAndVolume(machine: string, stack: string): Promise<void> {
  await swarm.docker(machine, "stack", "rm", stack);
  await until("the removal", () => swarm.docker(machine, "volume", "rm", "-f", `${stack}_db`));
  await until("the managers to forget the volume and the network", async () => {
    const volumes = await new BackupCommands(swarm, machine).volume("ls", "-q");
    const networks = await swarm.docker(machine, "network", "ls");
    return (
      (!volumes.split("\n").includes(`${stack}_db`) && !networks.includes(`${stack}_`)) || null
    );
  });
}

/** Runs a script in the volume's directory. */
function inVolume(machine: string, name: string, script: string): Promise<string> {
  const options = ["--rm", "--network=none", "-v", `${name}:/data`, "-w", "/data"];
  return swarm.docker(machine, "run", ...options, "busybox", "sh", "-c", script);
}

async function listData(commands: BackupCommands, name: string): Promise<string[]> {
  return (await commands.volume("snapshots", name, "--format", "{{.Data}}")).split("\n");
}

/** Runs the `shoal volume` command that the first group of `pattern` finds in a message. */
function followAdvice(commands: BackupCommands, message: string, pattern: RegExp): Promise<string> {
  expect(message).toMatch(pattern);
  return commands.volume(...(pattern.exec(message)?.[1] ?? "").split(" "));
}

test("after a volume is removed and backed up empty, its earlier data can be restored", async () => {
  await deploy(production, "shop");
  await inVolume(production, "shop_db", "echo rows >file");
  await shoal.volume("backup", "shop_db");
  await removeStackAndVolume(production, "shop");
  await deploy(production, "shop");
  await shoal.volume("backup", "shop_db");

  const { code, err } = await shoal.run("volume", "restore", "shop_db");
  expect([code, err]).toEqual([1, expect.stringContaining("has replaced other data")]);
  expect(await followAdvice(shoal, err, /"shoal volume (snapshots .*?)"/)).toMatch(
    /earlier.*\n.*current/,
  );
  await followAdvice(shoal, err, /"shoal volume (restore [^"]*)" for earlier data/);
  expect(await inVolume(production, "shop_db", "cat file")).toBe("rows");
  expect(await listData(shoal, "shop_db")).toEqual(["current", "earlier"]);
  await shoal.volume("backup", "shop_db");
  expect(await listData(shoal, "shop_db")).toEqual(["earlier", "current"]);
});

test("a new swarm restores with only the secret, and neither swarm touches the other's snapshots", async () => {
  const { err } = await other.run("volume", "restore", "shop_db", "--verify");
  await followAdvice(other, err, /run "shoal volume (restore .*?)"/);
  expect(await inVolume(staging, "shop_db-trial", "cat file")).toBe("rows");

  expect(await other.volume("restore", "shop_db")).toContain("which another swarm has taken");
  await deploy(staging, "shop");
  expect(await inVolume(staging, "shop_db", "cat file; echo staged >file")).toBe("rows");
  await other.volume("backup", "shop_db");
  expect(await listData(shoal, "shop_db")).toEqual(["earlier", "current", "other-swarm"]);
  await shoal.volume("restore", "shop_db");
  expect(await inVolume(production, "shop_db", "cat file")).toBe("rows");
});

test("a verification reports a damaged pack until the repository is repaired", async () => {
  await inVolume(production, "shop_db", "head -c 100000 /dev/urandom >large");
  await shoal.volume("backup", "shop_db");
  const tasks = await swarm.running(production, "shop_db");
  const pack = await shell("ls -S $RESTIC_REPOSITORY/data/*/* | head -1");
  await shell(
    `cp ${pack} ${path("intact")}; printf damage | dd of=${pack} bs=1 seek=999 conv=notrunc`,
  );
  expect(await shoal.run("volume", "restore", "shop_db", "--verify")).toMatchObject({
    code: 1,
    err: expect.stringContaining("does not restore"),
  });
  expect(await shoal.volume("ls")).toContain("(check failed)");
  const { out } = await shoal.run("service", "explain", "shop_db");

  await shell(`cp ${path("intact")} ${pack}`);
  const result = await followAdvice(shoal, out, /run "shoal volume (restore .*?)"/);
  expect(result).toContain("restores without errors");
  expect((await shoal.inspect("shop_db")).Notice).not.toContain("does not restore");
  expect(await readdir(scratch)).toEqual([]);
  expect(await swarm.running(production, "shop_db")).toEqual(tasks);
});

test("a deployer backs up its volume, and restores it after it has been removed", async () => {
  await deploy(production, "blog");
  await inVolume(production, "blog_db", "echo posts >file");
  await shoal.run("user", "create", "ana", "--role", "deployer", "--stack", "blog");
  await mkdir(path("ana"));
  const context = `${join(programs, "shoal")} user context ana | tar -x -C ${path("ana")}`;
  await must("sh", ["-ec", context], { env: swarm.dockerEnvironment(production) });
  const env = {
    DOCKER_HOST: `tcp://${await swarm.machine("ip", production)}:2378`,
    DOCKER_TLS_VERIFY: "1",
    DOCKER_CERT_PATH: path("ana/tls/docker"),
  };
  const ana = (...args: string[]) => run(join(programs, "shoal"), ["volume", ...args], { env });
  expect(await ana("backup", "blog_db")).toMatchObject({ code: 0 });
  expect(await ana("restore", "blog_db", "--verify")).toMatchObject({ code: 0 });
  expect((await ana("restore", "shop_db", "--as", "blog_loot")).err).toContain("not found");
  await inVolume(production, "blog_db", "echo more posts >file");
  expect(await ana("restore", "blog_db")).toMatchObject({ code: 0 });
  await until("the switch back", async () => {
    const advice = /"shoal volume (adopt --copy \S+ blog_db)"/.exec((await ana("ls")).err)?.[1];
    return (advice !== undefined && (await ana(...advice.split(" "))).code === 0) || null;
  });
  expect(await inVolume(production, "blog_db", "cat file")).toBe("more posts");
  await removeStackAndVolume(production, "blog");
  expect(await ana("restore", "blog_db")).toMatchObject({ code: 0 });
  expect(await inVolume(production, "blog_db", "cat file")).toBe("posts");
});

describe.runIf(isLong)("with --long", () => {
  test("a volume that is redeployed without a backup gets its earlier data", async () => {
    await deploy(production, "wiki");
    await inVolume(production, "wiki_db", "echo pages >file");
    await shoal.volume("backup", "wiki_db");
    await removeStackAndVolume(production, "wiki");
    await deploy(production, "wiki");
    expect(await shoal.volume("restore", "wiki_db")).toContain("earlier data under this name");
    expect(await inVolume(production, "wiki_db", "cat file")).toBe("pages");
  });

  test("a swarm that has deployed first restores with the advised command", async () => {
    await deploy(staging, "wiki");
    const { err } = await other.run("volume", "restore", "wiki_db");
    await followAdvice(other, err, /"shoal volume (restore [^"]*)" for the data of another swarm/);
    expect(await inVolume(staging, "wiki_db", "cat file")).toBe("pages");
  });

  test("a recovered swarm restores its lineage, and keeps the snapshots from before", async () => {
    const address = await swarm.machine("ip", production);
    await swarm.docker(
      production,
      "swarm",
      "init",
      "--force-new-cluster",
      "--advertise-addr",
      address,
    );
    await swarm.allReady(production);
    await inVolume(production, "wiki_db", "echo lost >file");
    await until("the restore", () => shoal.volume("restore", "wiki_db"));
    expect(await inVolume(production, "wiki_db", "cat file")).toBe("pages");
    await shoal.volume("backup", "wiki_db");
    await shoal.volume("backup", "wiki_db");
    expect(await listData(shoal, "wiki_db")).toEqual(["current", "current"]);
  });

  test("a verification that a crash interrupts leaves no files", async () => {
    await inVolume(production, "wiki_db", "head -c 100000 /dev/urandom >large");
    const before = new Set((await shell("ls $RESTIC_REPOSITORY/data/*/*")).split("\n"));
    await shoal.volume("backup", "wiki_db");
    const packs = (await shell("ls -S $RESTIC_REPOSITORY/data/*/*")).split("\n");
    const pack = packs.find((name) => !before.has(name));
    // restic waits for ever when it opens a named pipe.
    await shell(`mv ${pack} ${path("intact")}; mkfifo ${pack}`);
    onTestFinished(async () => void (await shell(`mv ${path("intact")} ${pack}`)));
    await shoal.volume("restore", "wiki_db", "--verify", "--detach");
    await until("the scratch files", async () => existsSync(join(scratch, "wiki_db/file")) || null);
    kill(await pidsOf(swarm.storage, production, "shoald"));
    await until("the end of the job", async () => {
      const { Backup } = await shoal.inspect("wiki_db");
      return Backup?.AbortedVerification?.Reason.includes("the daemon restarted") || null;
    });
    await until("the cleanup", async () => !existsSync(scratch) || null);
    expect((await shoal.inspect("wiki_db")).Notice).not.toContain("does not restore");
  });

  test("a restore that hangs can be canceled and repeated", async () => {
    const packs = (await shell("ls $RESTIC_REPOSITORY/data/*/*")).split("\n");
    await shell(packs.map((pack) => `mv ${pack} ${pack}.away; mkfifo ${pack}`).join(";"));
    await shoal.volume("restore", "wiki_db", "--as", "wiki_copy", "--detach");
    const { err } = await shoal.run("volume", "restore", "wiki_db", "--as", "wiki_copy");
    await followAdvice(shoal, err, /run "shoal volume (abort .*?)"/);
    await shell(packs.map((pack) => `mv ${pack}.away ${pack}`).join(";"));
    await shoal.volume("restore", "wiki_db", "--as", "wiki_copy");
    expect(await inVolume(production, "wiki_copy", "cat file")).toBe("pages");
  });

  test("a restore onto a full disk changes nothing, and succeeds when there is room", async () => {
    const volumes = path(`machines/${staging}/data/volumes`);
    // A machine sees only the mounts that exist when it starts.
    await swarm.machine("kill", staging);
    await shell(`mv ${volumes} ${volumes}.old; mkdir ${volumes}; mount -t tmpfs -o size=40m tmpfs ${volumes}
      cp -a ${volumes}.old/. ${volumes}`);
    onTestFinished(async () => void (await shell(`umount --lazy ${volumes}`)));
    await swarm.machine("start", staging);
    await swarm.converged(staging, "wiki_db", 1);
    await inVolume(staging, "wiki_db", "head -c 15000000 /dev/urandom >large");
    await until("the backup", () => other.volume("backup", "wiki_db"));
    const tasks = await swarm.running(staging, "wiki_db");
    expect((await other.run("volume", "restore", "wiki_db")).err).toContain("no space left");
    expect(await swarm.running(staging, "wiki_db")).toEqual(tasks);
    await inVolume(staging, "wiki_db", "rm large");
    await other.volume("restore", "wiki_db");
    expect(await inVolume(staging, "wiki_db", "wc -c <large")).toBe("15000000");
  });

  test("after the password is changed, backups continue and earlier ones restore", async () => {
    await shell(
      `echo changed >${path("password")}; restic --no-cache key add --new-password-file ${path("password")}`,
    );
    const oldKey = await shell("ls -tr $RESTIC_REPOSITORY/keys | head -1");
    await deploy(production, "shop", "rotated");
    const { err } = await until("the new label", async () => {
      const outcome = await shoal.run("volume", "backup", "shop_db");
      return outcome.code === 0 ? null : outcome;
    });
    expect(err).toContain('create it with "shoal secret create rotated FILE"');
    await shoal.createSecret("rotated", { ...repository, RESTIC_PASSWORD: "changed" });
    await shell(`RESTIC_PASSWORD=changed restic --no-cache key remove ${oldKey}`);
    await shoal.volume("restore", "shop_db", "--verify");
    await shoal.volume("backup", "shop_db");
    expect((await shoal.run("volume", "backup", "wiki_db")).err).toContain("wrong password");
    const refusal = await shoal.run("volume", "restore", "blog_db");
    expect(refusal.err).toContain("select one with --secret");
    await shoal.volume("restore", "blog_db", "--secret", "rotated");
  });
});

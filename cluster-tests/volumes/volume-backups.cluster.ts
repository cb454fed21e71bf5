/**
 * Backs up and restores volumes with the host's restic on a real node. Most cases run only with
 * `script/test --long`, because every restic command spends half a second on deriving its key.
 */
import { rename } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { BackupCommands } from "../lib/backup-commands.ts";
import { isLong, run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("vbackup", 1, 0);
const manager = swarm.managers[0] ?? "";
const shoal = new BackupCommands(swarm, manager);
const password = "b4ckup-passphrase";
const repository = { RESTIC_REPOSITORY: join(swarm.storage, "repo"), RESTIC_PASSWORD: password };

function createArguments(name: string, labels: readonly string[]): string[] {
  const mount = [`source=${name}`, "target=/data", ...labels.map((text) => `volume-label=${text}`)];
  const script = "trap 'echo clean >/data/exit; exit' TERM; while sleep 0.1; do :; done";
  const options = ["-d", "--no-resolve-image", "--name", name, "--mount", mount.join(",")];
  return ["service", "create", ...options, "busybox", "sh", "-c", script];
}

/** Creates a service with a volume of the same name. */
async function createService(name: string, ...labels: string[]): Promise<void> {
  await swarm.docker(manager, ...createArguments(name, labels));
  await findContainer(name);
}

async function findContainer(service: string): Promise<string> {
  const [task] = await swarm.converged(manager, service, 1);
  return task?.Status.ContainerStatus?.ContainerID ?? "";
}

async function exec(service: string, script: string): Promise<string> {
  return await swarm.docker(manager, "exec", await findContainer(service), "sh", "-c", script);
}

function readFile(volume: string, path: string): Promise<string> {
  return swarm.docker(manager, "run", "--rm", "-v", `${volume}:/v`, "busybox", "cat", `/v/${path}`);
}

test("a restore returns the backed-up data to the task, and keeps the replaced data", async () => {
  await shoal.createSecret("offsite", repository);
  await createService("db", "shoal.backup=offsite", "shoal.backup.schedule=off");
  const container = await findContainer("db");
  await exec("db", "echo first >/data/file");
  expect(await shoal.volume("backup", "db")).toMatch(/created snapshot [0-9a-f]{8} of /);
  expect(await findContainer("db")).toBe(container);
  await exec("db", "echo second >/data/file");

  expect(await shoal.volume("restore", "db")).toContain(`volume db is restored on ${manager}`);
  expect(await exec("db", "cat /data/file")).toBe("first");
  const replaced = await swarm.docker(manager, "volume", "ls", "-qf", "name=db-replaced");
  expect(await readFile(replaced, "file")).toBe("second");
});

test.for([
  ["shoal.backup.mode=live", "it requires the label shoal.backup=SECRET"],
  ["shoal.backup=a shoal.backup.mode=fast", "expected pause, stop or live"],
  ["shoal.backup=a shoal.backup.keep=7days", "shoal.backup.keep=7days: expected positive counts"],
  ["shoal.backup=a shoal.backup.schedule=daily", "shoal.backup.schedule=daily: expected five"],
])("the labels %s are refused", async ([labels = "", reason = ""]) => {
  const { err } = await swarm.dockerRun(manager, createArguments("bad", labels.split(" ")));
  expect(err).toContain(reason);
});

describe.runIf(isLong)("with --long", () => {
  test("--at and --as restore an earlier snapshot into another volume", async () => {
    await exec("db", "echo third >/data/file");
    await shoal.volume("backup", "db");
    const list = await shoal.volume("snapshots", "db", "--format", "{{.ID}} {{.Time}}");
    const [id = "", time = ""] = list.split(/\s/);
    await shoal.volume("restore", "db", "--at", time, "--as", "by-time");
    await shoal.volume("restore", "db", "--at", id, "--as", "by-id");
    expect([await readFile("by-time", "file"), await readFile("by-id", "file")]).toEqual([
      "first",
      "first",
    ]);
    expect(await exec("db", "cat /data/file")).toBe("third");
    const { err } = await shoal.run("volume", "restore", "db", "--at", "2001-01-01");
    expect(err).toContain("no snapshot matches");
  });

  test("the mode stop backs up a clean shutdown, and starts the task again", async () => {
    await createService("queue", "shoal.backup=offsite", "shoal.backup.mode=stop");
    // The restart policy applies to failures, not to a stop that Shoal has requested.
    await swarm.docker(
      manager,
      "service",
      "update",
      "--restart-condition=none",
      "--update-monitor=1s",
      "queue",
    );
    await exec("queue", "rm -f /data/exit");
    const container = await findContainer("queue");
    await shoal.volume("backup", "queue");
    expect(await findContainer("queue")).not.toBe(container);
    await shoal.volume("restore", "queue", "--as", "queue-copy");
    expect(await readFile("queue-copy", "exit")).toBe("clean");
  });

  test("canceling a backup that has stopped the tasks starts them again", async () => {
    // The task ignores this signal, so the backup waits for the end of the grace period.
    const slowStop = ["--stop-signal=WINCH", "--stop-grace-period=5s", "--update-monitor=1s"];
    await swarm.docker(manager, "service", "update", ...slowStop, "queue");
    await shoal.volume("backup", "--detach", "queue");
    const advice = await until("the advice", async () => {
      const { Notice } = await shoal.inspect("queue");
      return /for at most 30m0s; "shoal volume (abort queue)"/.exec(Notice)?.[1] ?? null;
    });
    await shoal.volume(...advice.split(" "));
    expect((await shoal.inspect("queue")).Notice).toContain("failed: it was canceled");
    await until("the new task", () => exec("queue", "true"));
    expect(await shoal.volume("backup", "queue")).toContain("created snapshot");
  });

  test("the schedule starts backups, and retention removes the older ones", async () => {
    const labels = ["shoal.backup.schedule=* * * * *", "shoal.backup.keep=1"];
    await createService("files", "shoal.backup=offsite", "shoal.backup.mode=live", ...labels);
    await shoal.volume("backup", "files");
    const manual = (await shoal.inspect("files")).Backup?.Last?.JobID;
    const isBackedUpAgain = async () =>
      (await shoal.inspect("files")).Backup?.Last?.JobID !== manual || null;
    await until("a scheduled backup", isBackedUpAgain, 120_000);
    expect((await shoal.volume("snapshots", "-q", "files")).split("\n")).toHaveLength(1);
    await swarm.docker(manager, "service", "rm", "files");
    await shoal.volume("forget", "files");
  });

  test("a missing secret and a wrong password are explained", async () => {
    await createService("typo", "shoal.backup=other");
    const explain = async () => (await shoal.run("service", "explain", "typo")).out;
    expect(await explain()).toContain("secret other does not exist");
    await shoal.createSecret("other", { ...repository, RESTIC_PASSWORD_FILE: "/password" });
    expect(await explain()).toContain("sets RESTIC_PASSWORD_FILE, which is not supported");
    await swarm.docker(manager, "secret", "rm", "other");
    await shoal.createSecret("other", { ...repository, RESTIC_PASSWORD: "wrong" });
    expect(await shoal.run("volume", "backup", "typo")).toMatchObject({
      code: 1,
      err: expect.stringContaining("wrong password"),
    });
    expect(await explain()).toContain("wrong password");
    expect((await shoal.run("volume", "ls")).err).toContain("wrong password");
  });

  test("a repository that has vanished is not created again", async () => {
    const path = repository.RESTIC_REPOSITORY;
    await rename(path, `${path}.away`);
    const { err } = await shoal.run("volume", "backup", "db");
    await rename(`${path}.away`, path);
    expect(err).toContain("the repository that holds the earlier backups does not exist");
  });

  test("a container resumes if the daemon is killed during its pause", async () => {
    const container = await findContainer("db");
    const snapshots = await shoal.volume("snapshots", "-q", "db");
    const inspectState = async () => {
      const path = `/containers/${container}/json`;
      return (await swarm.api<{ State: { Paused: boolean } }>(manager, path)).State;
    };
    const daemonPids = await pidsOf(swarm.storage, manager, "shoald");
    await shoal.volume("backup", "--detach", "db");
    await until("the pause", async () => (await inspectState()).Paused || null);
    kill(daemonPids);
    await swarm.answers(manager);
    expect((await inspectState()).Paused).toBe(true);
    await until("the resume", async () => !(await inspectState()).Paused || null, 60_000);
    expect(await findContainer("db")).toBe(container);
    expect((await shoal.inspect("db")).Notice).toContain("the daemon restarted");
    expect(await shoal.volume("snapshots", "-q", "db")).toBe(snapshots);
    await shoal.volume("backup", "db");
    expect((await shoal.inspect("db")).Notice).not.toContain("the daemon restarted");
  });

  test("a restore that could not replace the volume stops no task", async () => {
    const container = await findContainer("db");
    await swarm.docker(
      manager,
      "run",
      "-d",
      "--name=tool",
      "-v",
      "db:/v",
      "busybox",
      "sleep",
      "1d",
    );
    const { err } = await shoal.run("volume", "restore", "db");
    expect(err).toContain("container tool uses the volume");
    expect(await findContainer("db")).toBe(container);
    await swarm.docker(manager, "rm", "-f", "tool");
  });

  test("the password is in no file of the node", async () => {
    const files = ["-rlF", "-D", "skip", password, join(swarm.storage, "machines")];
    expect((await run("grep", files)).out).toBe("");
  });
});

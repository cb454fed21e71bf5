/** Backs up with the real restic while other restic processes have locked the repository. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, watch } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { backupTimeouts } from "./limits.ts";
import { resticProgram, testPassword } from "./testing/repository.ts";
import { type StoreFixture, setUpStore, signal } from "./testing/store-fixture.ts";

/** Both commands take their lock, and then wait for input. */
const lockingCommands = {
  shared: "backup --stdin",
  exclusive: "key passwd --new-password-file input",
};

/** Resolves once another restic holds a lock. The returned function ends it with a signal. */
async function holdLock(
  { root, env, shell }: StoreFixture,
  kind: keyof typeof lockingCommands,
  hostname: string | null = null,
): Promise<(signalName: NodeJS.Signals) => Promise<unknown>> {
  shell("mkfifo input");
  const locks = join(root, "repo/locks");
  const watcher = watch(locks);
  const script = `${hostname === null ? "" : `hostname ${hostname};`} exec ${resticProgram} --no-cache ${lockingCommands[kind]}`;
  const holder = spawn("unshare", ["--uts", "sh", "-c", script], { cwd: root, env });
  const exited = once(holder, "exit");
  const end = (signalName: NodeJS.Signals) => holder.kill(signalName) && exited;
  onTestFinished(async () => void (await end("SIGKILL")));
  while (!readdirSync(locks).some((name) => name.length === 64)) await once(watcher, "change");
  watcher.close();
  return async (signalName) => await end(signalName);
}

test.runIf(hasRootAndCore)(
  "a backup counts despite the lock of a dead host, and is removed like any other",
  async () => {
    const fixture = setUpStore();
    const { root, store, request, shell, listTags } = fixture;
    await (await holdLock(fixture, "shared", "dead-host"))("SIGKILL");
    shell("echo rows >db/file");
    const { snapshot, warning } = await store.backup(
      { ...request, retention: { last: 1 } },
      signal,
    );
    expect(warning).toMatch(/removing old snapshots failed.*locked.*dead-host/);
    expect(listTags()).toEqual(["shoal-unconfirmed", "shoal-unconfirmed", "shoal-confirms"]);
    expect(await store.snapshots(request.repository, "db")).toEqual([snapshot]);
    expect(snapshot).toMatchObject({ sizeBytes: 5, mode: "pause", origin: { lineage: "first" } });
    mkdirSync(join(root, "restored"));
    await store.restore({ ...request, snapshot, directory: join(root, "restored") }, signal);
    expect(shell("cat restored/file; rm repo/locks/*")).toBe("rows\n");

    await store.backup({ ...request, retention: { last: 2 } }, signal);
    expect(listTags()).toEqual(["shoal-unconfirmed", "shoal-confirms", "shoal"]);
    await store.backup({ ...request, retention: { last: 2 } }, signal);
    expect(listTags()).toEqual(["shoal", "shoal"]);
  },
);

test.runIf(hasRootAndCore)("a snapshot is kept while its confirmation cannot be read", async () => {
  const fixture = setUpStore();
  const { store, request, shell } = fixture;
  await (await holdLock(fixture, "shared", "dead-host"))("SIGKILL");
  const { snapshot } = await store.backup({ ...request, quiesce: null }, signal);
  const confirmation = shell(`ls repo/snapshots/* | grep -v ${snapshot.id}`).trim();
  shell(`rm -r repo/locks/* work; cp ${confirmation} intact; truncate -s -1 ${confirmation}`);
  await store.backup({ ...request, quiesce: null }, signal);
  shell(`cp intact ${confirmation}; rm -r work`);
  expect(await store.snapshots(request.repository, "db")).toContainEqual(snapshot);
});

test.runIf(hasRootAndCore)(
  "the lock of a running process stays, and prevents only the prune",
  async () => {
    const fixture = setUpStore();
    const { store, request, shell } = fixture;
    await holdLock(fixture, "shared");
    const locks = shell("ls repo/locks");
    await store.backup({ ...request, quiesce: null }, signal);
    const part = { number: 1, count: 1 };
    expect(await store.maintain({ ...request, part }, signal)).toContain(
      "the repository is locked",
    );
    expect(shell("ls repo/locks")).toBe(locks);
  },
);

test.runIf(hasRootAndCore).for(["shared", "exclusive"] as const)(
  "the %s lock of a killed process is removed",
  async (kind) => {
    const fixture = setUpStore();
    await (await holdLock(fixture, kind))("SIGKILL");
    expect((await fixture.store.backup(fixture.request, signal)).warning).toBeNull();
    expect(fixture.listTags()).toEqual(["shoal"]);
  },
);

test.runIf(hasRootAndCore)(
  "a backup waits for an exclusive lock without a pause, and gives up at its limit",
  async () => {
    const fixture = setUpStore();
    const { store, request, createStore, shell } = fixture;
    await holdLock(fixture, "exclusive");
    const events: string[] = [];
    const quiesce = async () => {
      events.push("pause");
      return { signal, release: async () => ({ held: true }) as const };
    };
    const impatient = createStore({ timeouts: { ...backupTimeouts, exclusiveLockMs: 0 } });
    await expect(impatient.backup({ ...request, quiesce }, signal)).rejects.toThrow("is locked");
    const onActivity = (state: string) => {
      if (state !== "locked" || events.length > 0) return;
      events.push(state);
      shell(`echo '${testPassword}' >input`);
    };
    await store.backup({ ...request, quiesce, onActivity }, signal);
    expect(events).toEqual(["locked", "pause"]);
  },
);

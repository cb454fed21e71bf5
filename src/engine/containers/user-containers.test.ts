/**
 * Tests that standalone containers have the same lifecycle as in Docker. The tests run the engine
 * on a fake core and simulate daemon restarts.
 */
import { text } from "node:stream/consumers";
import { describe, expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import { aMount, aTaskSpec } from "../../model/testing/rows.ts";
import { settle } from "../../worker/testing/fake-clock.ts";
import { aCreateRequest, EngineFixture } from "../testing/engine-fixture.ts";

const anEndpoint = { aliases: [], address: null, mac: null, links: [], driverOptions: {} };
const never = new AbortController().signal;
const streams = { stdin: true, stdout: true, stderr: true };
const restart = (name: "always" | "unless-stopped" | "on-failure", most = 0) => ({
  restart: { name, maximumRetryCount: most },
});

test("docker run: create, attach, wait and start deliver input that was written before the start", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const id = await fixture.create({ stdinOnce: true });
  expect(fixture.core.calls).toEqual([]);
  const { stream } = await control.attach(id, streams);
  stream.write("early ");
  const ended = control.wait(id, "next-exit", never);
  expect(await control.start(id)).toBe(true);
  expect(await control.start(id)).toBe(false);
  const request = fixture.core.containers.get(id)?.request;
  expect(request).toMatchObject({ stdin: "once", rootfs: { keep: true } });
  stream.write("late");
  const output = text(stream);
  await settle();
  fixture.core.simulateExit(id, 3);
  expect(await output).toBe("early late");
  expect(await ended).toEqual({ exitCode: 3, error: "" });
  expect(await fixture.container(id)).toMatchObject({ state: "exited", exitCode: 3, pid: 0 });
  expect(fixture.core.containers.size).toBe(0);
  expect(fixture.events).toEqual(["create", "attach", "start", "die"]);
  expect(fixture.networkCalls).toEqual(["connect web", "attach", "release"]);
});

test.each<[Partial<HostConfig>, string]>([
  [{}, "docker-default"],
  [{ privileged: true }, "unconfined"],
  [{ securityOptions: ["apparmor:unconfined"] }, "unconfined"],
  [{ securityOptions: ["apparmor=mine"], privileged: true }, "mine"],
])("with %j, a container runs under the AppArmor profile %s", async (host, profile) => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create(host);
  await fixture.engine.control.start(id);
  expect(fixture.core.containers.get(id)?.request.spec.process.apparmorProfile).toBe(profile);
  expect((await fixture.container(id))?.appArmorProfile).toBe(profile);
});

test("an SELinux label causes a warning, and is refused on a host that uses SELinux", async () => {
  const fixture = await EngineFixture.open();
  const create = (name: string, ...securityOptions: string[]) =>
    fixture.engine.control.create(aCreateRequest(name, { securityOptions }));
  expect((await create("one", "label=type:spc_t", "label:level:s0")).warnings).toEqual([
    expect.stringContaining("label type:spc_t level:s0 has no effect"),
  ]);
  fixture.hasSelinux = true;
  expect((await create("two", "label=disable")).warnings).toEqual([]);
  await expect(create("three", "label=type:spc_t")).rejects.toThrow("this host uses SELinux");
  const selinuxContext = { user: "", role: "", type: "spc_t", level: "" };
  const spec = { ...aTaskSpec().container, image: "busybox", selinuxContext };
  await expect(fixture.create({}, { spec })).rejects.toThrow("label type:spc_t: this host");
});

test("the owner of a container's network must exist only when the container starts", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const guest = await fixture.create({ networkMode: "container:later" }, { name: "guest" });
  await expect(control.start(guest)).rejects.toThrow("No such container: later");
  const owner = await fixture.create({}, { name: "later" });
  for (const id of [owner, guest]) await control.start(id);
  expect(await fixture.container(guest)).toMatchObject({
    state: "running",
    hostname: (await fixture.container(owner))?.hostname,
    host: { networkMode: `container:${owner}` },
  });
  const pidMode = "container:none";
  await expect(fixture.create({ pidMode })).rejects.toThrow("No such container: none");
});

test("resizing a container without a terminal succeeds, and does not reach the core", async () => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create();
  await fixture.engine.control.start(id);
  await fixture.engine.control.resize(id, { rows: 24, columns: 80 });
  expect(JSON.stringify(fixture.core.calls)).not.toContain("resize");
});

test("a container can be started again, and is removed with its anonymous volume", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const mount = aMount({ kind: "volume", source: null, target: "/data" });
  const spec = { ...aTaskSpec().container, image: "busybox", mounts: [mount] };
  const id = await fixture.create({}, { spec });
  expect(fixture.volumes.size).toBe(1);
  await control.start(id);
  fixture.core.simulateExit(id, 0);
  await settle();
  expect(await control.start(id)).toBe(true);
  await expect(control.remove(id, { force: false, volumes: true })).rejects.toThrow("is running");
  await control.remove(id, { force: true, volumes: true });
  expect(await fixture.container(id)).toBeUndefined();
  expect([fixture.volumes.size, fixture.records.size, fixture.core.containers.size]).toEqual([
    0, 0, 0,
  ]);
  expect(fixture.events.slice(-4)).toEqual(["start", "kill", "die", "destroy"]);
});

test.each([
  ['exec: "x": executable file not found in $PATH', 127, "invalid"],
  ["exec: /etc/passwd: permission denied", 126, "invalid"],
  ["no more processes", 128, "internal"],
])(
  "a start that fails with %j leaves the container in the created state",
  async (message, exitCode, code) => {
    const fixture = await EngineFixture.open();
    const id = await fixture.create();
    const { stream } = await fixture.engine.control.attach(id, streams);
    fixture.core.createNativeError.set("start", { code: "system", message });
    await expect(fixture.engine.control.start(id)).rejects.toMatchObject({ code });
    const container = await fixture.container(id);
    expect(container).toMatchObject({ state: "created", exitCode });
    expect(container?.error).toContain(message);
    expect(await text(stream)).toBe("");
    expect(fixture.core.containers.size).toBe(0);
    expect(fixture.networkCalls.at(-1)).toBe("release");
  },
);

test("--rm: a client that waits for the removal receives the exit code", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const id = await fixture.create({ autoRemove: true });
  const removed = control.wait(id, "removed", never);
  await control.start(id);
  fixture.core.simulateExit(id, 9);
  expect(await removed).toEqual({ exitCode: 9, error: "" });
  expect(fixture.records.size).toBe(0);
  const other = await fixture.create({ autoRemove: true });
  const gone = control.wait(other, "removed", never);
  fixture.core.createNativeError.set("create", { code: "system", message: "no" });
  await expect(control.start(other)).rejects.toThrow("no");
  expect(await gone).toMatchObject({ exitCode: 128 });
});

test("variables are shown and inherited unchanged, including HOME and HOSTNAME", async () => {
  const fixture = await EngineFixture.open();
  const env = ["A=1", "HOME=/data", "HOSTNAME=x", "A=2=3", "PATH"];
  const spec = { ...aTaskSpec().container, image: "busybox", env, tty: true };
  const id = await fixture.create({}, { spec });
  expect((await fixture.container(id))?.env).toEqual(env);
});

test("docker rm --link removes one alias of a linked container", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  for (const name of ["db1", "db2"]) await fixture.create({}, { name });
  const links = ["db1:db", "db2:other"];
  const bridge = { networkId: "b", networkName: "bridge", aliases: [], driverOptions: {} };
  const endpoints = [{ ...bridge, links, address: null, mac: null }] as HostConfig["endpoints"];
  const id = await fixture.create({ endpoints });
  await control.unlink("/web/db");
  expect((await fixture.container(id))?.host?.endpoints[0]?.links).toEqual(["db2:other"]);
  expect(fixture.records.get(id)?.host?.endpoints[0]?.links).toEqual(["db2:other"]);
  await expect(control.unlink("web/db")).rejects.toThrow("No such container: web/db");
  await expect(control.unlink("x/db")).rejects.toThrow("No such container: x/db");
  await expect(control.unlink("web")).rejects.toThrow("cannot remove the default link name");
});

test("names follow Docker's syntax and are unique", async () => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create();
  await expect(fixture.create()).rejects.toThrow(
    `Conflict. The container name "/web" is already in use by container "${id}". You have to remove (or rename) that container to be able to reuse that name.`,
  );
  await expect(fixture.create({}, { name: "a b" })).rejects.toThrow("Invalid container name (a b)");
  const other = await fixture.container(await fixture.create({}, { name: "" }));
  expect(other?.name).toMatch(/^[a-z]+_[a-z]+$/);
  const missing = fixture.create({ volumesFrom: ["nobody"] }, { name: "x" });
  await expect(missing).rejects.toMatchObject({ code: "invalid" });
});

test("operations that the container's state does not allow fail with Docker's errors", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const id = await fixture.create();
  await fixture.create({}, { name: "db" });
  const force = { force: false, volumes: false };
  await expect(control.kill("web", "")).rejects.toThrow(
    `cannot kill container: web: container ${id} is not running`,
  );
  await expect(control.kill("x", "")).rejects.toThrow(
    "cannot kill container: x: No such container: x",
  );
  await expect(control.rename("web", "db")).rejects.toThrow(
    'Error when allocating new name: Conflict. The container name "/db" is already in use',
  );
  await control.start(id);
  await expect(control.remove(id, force)).rejects.toThrow(
    'cannot remove container "/web": container is running: stop the container before removing or force remove',
  );
  await control.pause(id);
  await expect(control.remove("web", force)).rejects.toThrow(
    'cannot remove container "/web": container is paused and must be unpaused first',
  );
});

test("docker kill terminates a container without publishing a stop event", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const id = await fixture.create();
  await control.start(id);
  await control.kill(id, "");
  expect(await fixture.container(id)).toMatchObject({ state: "exited", exitCode: 137 });
  expect(fixture.events.slice(-3)).toEqual(["start", "kill", "die"]);
});

test("--volumes-from replaces anonymous volumes but no other mounts", async () => {
  const fixture = await EngineFixture.open();
  const volume = (source: string | null, target: string) =>
    aMount({ kind: "volume", source, target });
  const withMounts = (mounts: readonly ReturnType<typeof volume>[]) => ({
    spec: { ...aTaskSpec().container, image: "busybox", mounts },
  });
  await fixture.create({}, { name: "src", ...withMounts([volume("a", "/a"), volume("b", "/b")]) });
  const own = [volume(null, "/a"), volume("mine", "/b"), volume(null, "/c")];
  const id = await fixture.create({ volumesFrom: ["src"] }, { name: "dst", ...withMounts(own) });
  const { mounts = [] } = (await fixture.container(id)) ?? {};
  const found = mounts.map(({ isAnonymous, source, target }) => [
    target,
    isAnonymous ? "anonymous" : source,
  ]);
  expect(found.toSorted()).toEqual([
    ["/a", "a"],
    ["/b", "mine"],
    ["/c", "anonymous"],
  ]);
});

test.each([
  ["host", "host", "cannot disconnect container from host network - container was created in"],
  ["host", "lan", /^container \w+ is not connected to the network lan$/],
  ["none", "lan", /^container \w+ is not connected to the network lan$/],
])("a container on %s cannot be disconnected from %s", async (networkMode, name, message) => {
  const fixture = await EngineFixture.open();
  await fixture.create({ networkMode });
  const left = fixture.engine.control.disconnect("web", { id: `id-${name}`, name }, false);
  await expect(left).rejects.toThrow(message);
});

test("a container without a network can be disconnected from none, as scripts do before connecting it", async () => {
  const fixture = await EngineFixture.open();
  await fixture.create();
  const { control } = fixture.engine;
  await expect(control.disconnect("web", { id: "0", name: "none" }, false)).resolves.toBe(
    undefined,
  );
});

test("a network with a higher gateway priority is ordered before the container's existing networks", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const id = await fixture.create({ networkMode: "lan" });
  for (const [networkName, gatewayPriority] of [
    ["lan", 0],
    ["slow", 0],
    ["fast", 1],
  ] as const) {
    await control.connect("web", {
      ...anEndpoint,
      networkId: networkName,
      networkName,
      gatewayPriority,
    });
  }
  const endpoints = (await fixture.container(id))?.host?.endpoints ?? [];
  expect(endpoints.map(({ networkName }) => networkName)).toEqual(["fast", "lan", "slow"]);
});

test("a start that fails because of networking reports Docker's error", async () => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create();
  fixture.networkProblem = failure(
    "internal",
    "Bind for 0.0.0.0:80 failed: port is already allocated",
  );
  const message = `failed to set up container networking: ${fixture.networkProblem.message}`;
  await expect(fixture.engine.control.start(id)).rejects.toThrow(message);
  expect(await fixture.container(id)).toMatchObject({ state: "created", error: message });
});

describe("restart policies", () => {
  test("on-failure:2 runs three times", async () => {
    const fixture = await EngineFixture.open();
    const id = await fixture.create(restart("on-failure", 2));
    await fixture.engine.control.start(id);
    for (const waitMs of [100, 200]) {
      fixture.core.simulateExit(id, 1);
      expect(await fixture.container(id)).toMatchObject({ state: "exited", restarting: true });
      await fixture.clock.advance(waitMs - 1);
      expect(await fixture.container(id)).toMatchObject({ state: "exited" });
      await fixture.clock.advance(1);
      expect(await fixture.container(id)).toMatchObject({ state: "running", restarting: false });
    }
    fixture.core.simulateExit(id, 1);
    await fixture.clock.advance(60_000);
    expect(await fixture.container(id)).toMatchObject({
      state: "exited",
      restarting: false,
      restartCount: 2,
      exitCode: 1,
    });
  });

  test("a container that is waiting to restart can be stopped, and stays stopped", async () => {
    const fixture = await EngineFixture.open();
    const { control } = fixture.engine;
    const id = await fixture.create(restart("always"));
    await control.start(id);
    fixture.core.simulateExit(id, 1);
    await settle();
    const ended = control.wait(id, "not-running", never);
    expect(await control.stop(id, { signal: null, timeoutSeconds: null })).toBe(true);
    expect(await ended).toMatchObject({ exitCode: 1 });
    await fixture.clock.advance(60_000);
    expect(await fixture.container(id)).toMatchObject({ state: "exited", restarting: false });
  });

  test("docker stop and docker restart", async () => {
    const fixture = await EngineFixture.open();
    const { control } = fixture.engine;
    const how = { signal: null, timeoutSeconds: null };
    const id = await fixture.create({ ...restart("always") });
    await control.start(id);
    await control.restart(id, how);
    expect(await fixture.container(id)).toMatchObject({ state: "running", restartCount: 0 });
    expect(fixture.events.slice(-5)).toEqual(["kill", "die", "stop", "start", "restart"]);
    await control.stop(id, how);
    await fixture.clock.advance(60_000);
    expect(await fixture.container(id)).toMatchObject({ state: "exited", exitCode: 143 });
  });

  test("a negative stop timeout sends the stop signal instead of killing immediately", async () => {
    const fixture = await EngineFixture.open();
    const spec = { ...aTaskSpec().container, image: "busybox", stopGraceNs: -1e9 };
    const id = await fixture.create({}, { spec });
    await fixture.engine.control.start(id);
    await fixture.engine.control.stop(id, { signal: null, timeoutSeconds: null });
    expect(await fixture.container(id)).toMatchObject({ exitCode: 143 });
  });

  test("restarts continue after the core was unavailable", async () => {
    const fixture = await EngineFixture.open();
    const id = await fixture.create(restart("always"));
    await fixture.engine.control.start(id);
    fixture.core.simulateExit(id, 1);
    await settle();
    fixture.core.disconnect();
    await fixture.clock.advance(100 + 5_000);
    expect(await fixture.container(id)).toMatchObject({ state: "exited", restarting: true });
    await fixture.clock.advance(200);
    fixture.core.reconnect();
    expect(await fixture.container(id)).toMatchObject({ state: "running" });
  });
});

test.each(["create", "start"])("a core crash during %s does not fail the start", async (call) => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create();
  fixture.core.crashingCalls.add(call);
  expect(await fixture.engine.control.start(id)).toBe(true);
  expect(await fixture.container(id)).toMatchObject({ state: "running", error: "" });
  expect(fixture.core.calls.filter((one) => one === "start")).toHaveLength(1);
  fixture.core.simulateExit(id, 3);
  expect(await fixture.container(id)).toMatchObject({ state: "exited", exitCode: 3 });
});

test("on a full disk, no container can be created or started, but running ones can be stopped and removed", async () => {
  const fixture = await EngineFixture.open();
  const { control } = fixture.engine;
  const [ends, goes, waits] = [
    await fixture.create(restart("always"), { name: "ends" }),
    await fixture.create({}, { name: "goes" }),
    await fixture.create({}, { name: "waits" }),
  ];
  for (const id of [ends, goes]) await control.start(id);
  fixture.diskFull = true;
  await expect(fixture.create({}, { name: "new" })).rejects.toThrow("no space left on device");
  await expect(control.start(waits)).rejects.toThrow("no space left on device");
  await expect(control.rename(goes, "other")).rejects.toThrow("no space left on device");
  expect(await fixture.container(goes)).toMatchObject({ state: "running", name: "goes" });
  await control.stop(ends, { signal: null, timeoutSeconds: null });
  await control.remove(goes, { force: true, volumes: false });
  const left = (await fixture.engine.list()).map(({ name, state }) => `${name} ${state}`);
  expect(left).toEqual(["ends exited", "waits created"]);
  expect([...fixture.core.containers.keys()]).toEqual([ends]);
});

test("an exit that could not be saved on a full disk is reported to the next daemon by the core", async () => {
  const fixture = await EngineFixture.open();
  const ended = await fixture.create({}, { name: "ended" });
  const again = await fixture.create(restart("on-failure"), { name: "again" });
  for (const id of [ended, again]) await fixture.engine.control.start(id);
  fixture.diskFull = true;
  for (const id of [ended, again]) fixture.core.simulateExit(id, 7);
  expect(await fixture.container(ended)).toMatchObject({ state: "exited", exitCode: 7 });
  // The restart also fails for lack of space, and is retried.
  await fixture.clock.advance(100);
  expect(await fixture.container(again)).toMatchObject({ state: "exited", restarting: true });
  fixture.stopDaemon();
  fixture.diskFull = false;
  await fixture.startDaemon();
  expect(await fixture.container(ended)).toMatchObject({ state: "exited", exitCode: 7 });
  expect(fixture.records.get(ended)).toMatchObject({ state: "exited", exitCode: 7 });
  await fixture.clock.advance(100);
  expect(await fixture.container(again)).toMatchObject({ state: "running", restartCount: 1 });
});

describe("after a daemon restart", () => {
  test("adopts a container that the previous daemon started but had not recorded yet", async () => {
    const fixture = await EngineFixture.open();
    const runs = await fixture.create(restart("always"), { name: "runs" });
    const ended = await fixture.create({}, { name: "ended" });
    const fails = await fixture.create(restart("on-failure"), { name: "fails" });
    const gone = await fixture.create({ autoRemove: true }, { name: "gone" });
    const before = new Map(fixture.records);
    for (const id of [runs, ended, fails, gone]) await fixture.engine.control.start(id);
    fixture.stopDaemon();
    for (const [id, record] of before) fixture.records.set(id, record);
    for (const id of [ended, fails, gone]) fixture.core.simulateExit(id, 5);
    await fixture.startDaemon();
    expect(await fixture.container(runs)).toMatchObject({ state: "running", restarting: false });
    expect(fixture.networkCalls.filter((call) => call.startsWith("adopt"))).toEqual(["adopt runs"]);
    expect(fixture.records.get(runs)?.startedAt).not.toBe(null);
    expect(await fixture.container(ended)).toMatchObject({ state: "exited", exitCode: 5 });
    expect(await fixture.container(fails)).toMatchObject({ restarting: true, restartCount: 1 });
    expect(await fixture.container(gone)).toBeUndefined();
  });

  test("terminates a container whose start was reported to the user as failed", async () => {
    const fixture = await EngineFixture.open();
    const id = await fixture.create();
    await fixture.engine.control.start(id);
    fixture.stopDaemon();
    const record = fixture.records.get(id) as Container;
    fixture.records.set(id, { ...record, state: "created", error: "the core was away" });
    await fixture.startDaemon();
    expect(await fixture.container(id)).toMatchObject({ state: "created" });
    expect(fixture.core.containers.size).toBe(0);
  });

  test("adopts running containers and records the exits that occurred in the meantime", async () => {
    const fixture = await EngineFixture.open();
    const ids = await Promise.all([
      fixture.create({}, { name: "runs" }),
      fixture.create({}, { name: "ended" }),
      fixture.create(restart("on-failure"), { name: "fails" }),
      fixture.create({ autoRemove: true }, { name: "gone" }),
    ]);
    for (const id of ids) await fixture.engine.control.start(id);
    fixture.stopDaemon();
    const [runs = "", ended = "", fails = "", gone = ""] = ids;
    for (const id of [ended, fails, gone]) fixture.core.simulateExit(id, 5);
    await fixture.startDaemon();
    expect(fixture.networkCalls.filter((call) => call.startsWith("adopt"))).toEqual(["adopt runs"]);
    expect(await fixture.container(runs)).toMatchObject({ state: "running" });
    expect(await fixture.container(ended)).toMatchObject({ state: "exited", exitCode: 5 });
    expect(await fixture.container(gone)).toBeUndefined();
    await fixture.clock.advance(100);
    expect(await fixture.container(fails)).toMatchObject({ state: "running", restartCount: 1 });
    fixture.core.simulateExit(runs, 6);
    expect(await fixture.container(runs)).toMatchObject({ state: "exited", exitCode: 6 });
  });

  test("after a host reboot, starts a container that shares a network after the network's owner", async () => {
    const fixture = await EngineFixture.open();
    const policy = restart("always");
    const owner = await fixture.create(policy, { name: "owner" });
    const networkMode = `container:${owner}`;
    const guest = await fixture.create({ ...policy, networkMode }, { name: "guest" });
    for (const id of [owner, guest]) await fixture.engine.control.start(id);
    // Make sure that the record of the joining container is loaded first.
    fixture.records.delete(owner);
    fixture.records.set(owner, (await fixture.container(owner)) as Container);
    fixture.stopDaemon();
    fixture.core.containers.clear();
    await fixture.startDaemon();
    await fixture.clock.advance(400);
    const containers = await Promise.all([owner, guest].map((id) => fixture.container(id)));
    expect(containers.map((container) => container?.state)).toEqual(["running", "running"]);
  });

  test("after a host reboot, starts containers with the restart policy always", async () => {
    const fixture = await EngineFixture.open();
    const names = ["always", "unless-stopped", "stopped", "once"] as const;
    const ids = new Map<string, string>();
    for (const name of names) {
      const policy = name === "always" || name === "unless-stopped" ? restart(name) : {};
      const host = name === "stopped" ? restart("unless-stopped") : policy;
      const id = await fixture.create(host, { name });
      ids.set(name, id);
      await fixture.engine.control.start(id);
    }
    await fixture.engine.control.kill(ids.get("stopped") ?? "", "");
    fixture.stopDaemon();
    fixture.core.containers.clear();
    await fixture.startDaemon();
    await fixture.clock.advance(100);
    const states = (await fixture.engine.list()).map(({ name, state }) => `${name} ${state}`);
    expect(states).toEqual([
      ...["always running", "unless-stopped running", "stopped exited", "once exited"],
    ]);
  });
});

test("a daemon restart does not change the start time of a container", async () => {
  const fixture = await EngineFixture.open();
  const id = await fixture.create({});
  // The core records the start shortly after the daemon requests it.
  fixture.core.startDelayMs = 30;
  await fixture.engine.control.start(id);
  const { startedAt } = await fixture.engine.get(id);
  fixture.engine.close();
  await fixture.startDaemon();
  expect(await fixture.engine.get(id)).toMatchObject({ state: "running", startedAt });
});

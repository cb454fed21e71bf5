import { describe, expect, test } from "vitest";
import { present } from "../lib/assert.ts";
import { failure } from "../lib/errors.ts";
import { silentLog } from "../lib/log.ts";
import { aDescription, aNetwork, aStatus, aTaskSpec, instant } from "../model/testing/rows.ts";
import type { AssignedTask, AssignmentSet, ToAgent } from "../wire/session.ts";
import { createAgent } from "./agent.ts";
import type { ConditionSource } from "./condition-source.ts";
import { handOverMs, leaderReplyMs } from "./host-shutdown.ts";
import { describeMs, rejectionSaveMsMax } from "./limits.ts";
import { FakeClock, settle } from "./testing/fake-clock.ts";
import {
  anAssignedTask,
  anExit,
  FakeExecutor,
  FakeManager,
  FakeNetworks,
  MemoryWorkerDb,
} from "./testing/fakes.ts";

function world(
  over: {
    executor?: FakeExecutor;
    db?: MemoryWorkerDb;
    managers?: readonly string[];
    conditions?: ConditionSource;
  } = {},
) {
  const clock = new FakeClock();
  const executor = over.executor ?? new FakeExecutor();
  const db = over.db ?? new MemoryWorkerDb();
  const networks = new FakeNetworks();
  const dialled: string[] = [];
  const sessions: FakeManager[] = [];
  const down = new Set<string>();
  const told = { registered: 0 };
  const here = { address: "192.0.2.9:2377" };
  const agent = createAgent({
    nodeId: "n1",
    clusterAddress: () => here.address,
    managers: over.managers ?? ["m1", "m2", "m3"],
    connect: (address) => {
      dialled.push(address);
      if (down.has(address)) return Promise.reject(new Error("refused"));
      const manager = new FakeManager();
      sessions.push(manager);
      return Promise.resolve(manager.channel);
    },
    executor,
    networks,
    db,
    clock,
    random: { below: () => 0, id: () => "id" },
    log: silentLog,
    describe: () => Promise.resolve(aDescription()),
    ...(over.conditions && { conditions: over.conditions }),
    onMembership: () => {},
    onRegistered: () => {
      told.registered += 1;
    },
  });
  const last = () => sessions.at(-1) ?? new FakeManager();
  return { agent, clock, executor, db, networks, dialled, sessions, down, last, told, here };
}

function all(revision: number, tasks: readonly AssignedTask[]): ToAgent {
  return { kind: "assign-all", revision, set: setOf(tasks) };
}
const nothing = { networks: [], peers: [], endpoints: [], secrets: [], configs: [] };
function setOf(tasks: readonly AssignedTask[]): AssignmentSet {
  return { tasks, ...nothing };
}
function diff(
  from: number,
  revision: number,
  put: readonly AssignedTask[],
  remove: readonly string[] = [],
): ToAgent {
  return {
    kind: "assign-diff",
    from,
    revision,
    put: setOf(put),
    remove: { tasks: remove, ...nothing },
  };
}

describe("agent", () => {
  test("networks receive no assignment before earlier ones are saved to disk", async () => {
    const { agent, clock, db, networks, last, here } = world();
    await agent.start();
    await clock.advance(10);
    db.saveAssignment = () => new Promise(() => {});
    last().welcome();
    last().sendToAgent(all(1, []));
    last().sendToAgent(diff(1, 2, []));
    const managers = [here.address];
    last().sendToAgent({
      kind: "membership",
      managers,
      role: "worker",
      raftId: null,
      dataPathPort: 7777,
    });
    await clock.advance(10);
    expect(networks.assignment).toMatchObject({ revision: 0, dataPathPort: 7777 });
  });

  test.each(["is written", "fails", "hangs"])(
    "a rejection is sent only after its write, which %s",
    async (outcome) => {
      const { agent, clock, db, executor, last } = world();
      const write = { resolve: () => {}, reject: (_error: Error) => {} };
      const written = new Promise<void>((resolve, reject) =>
        Object.assign(write, { resolve, reject }),
      );
      db.saveStatus = (_id, { state }) => (state === "rejected" ? written : Promise.resolve());
      executor.failures.set("prepare", [failure("not-found", "No such image")]);
      await agent.start();
      await clock.advance(10);
      last().welcome();
      last().sendToAgent(all(1, [anAssignedTask("a")]));
      await clock.advance(rejectionSaveMsMax / 2);
      expect(JSON.stringify(last().received)).not.toContain("rejected");
      if (outcome === "is written") write.resolve();
      if (outcome === "fails") write.reject(new Error("no space left on device"));
      await clock.advance(outcome === "hangs" ? rejectionSaveMsMax : 100);
      expect(JSON.stringify(last().received)).toContain('"state":"rejected"');
    },
  );

  test("a task that was removed and is assigned again does not start a second time", async () => {
    const { agent, clock, executor, last } = world();
    await agent.start();
    await clock.advance(10);
    last().welcome();
    for (const message of [all(1, [anAssignedTask("a")]), diff(1, 2, [], ["a"])]) {
      last().sendToAgent(message);
      await clock.advance(10);
    }
    const calls = [...executor.calls];
    last().sendToAgent(all(1, [anAssignedTask("a")]));
    await clock.advance(10);
    expect(executor.calls).toEqual(calls);
    expect(agent.statusOf("a")).toMatchObject({ state: "shutdown" });
  });

  test("a network pass from an earlier session confirms no revision of the next session", async () => {
    const { agent, clock, networks, last } = world();
    networks.isSlow = true;
    await agent.start();
    const assigned = async () => {
      await clock.advance(200);
      last().welcome();
      last().sendToAgent(all(1, []));
      await clock.advance(10);
      return present(networks.assignment, "the assignment");
    };
    const applied = () => last().received.filter(({ kind }) => kind === "applied");
    const earlier = await assigned();
    last().close("another one leads");
    const later = await assigned();
    networks.finish(earlier);
    expect(applied()).toEqual([]);
    networks.finish(later);
    expect(applied()).toEqual([{ kind: "applied", revision: 1 }]);
  });

  test("after a restart a task waits for its secret, reports that, and starts when the secret arrives", async () => {
    const secret = {
      id: "s1",
      meta: { version: 1, createdAt: instant(0), updatedAt: instant(0) },
      spec: { name: "key", labels: {}, data: "a2V5", templating: null },
    };
    const file = { name: "key", uid: "0", gid: "0", mode: 0o444 };
    const spec = aTaskSpec();
    const reading = { ...spec.container, secrets: [{ id: "s1", name: "key", file }] };
    const task = anAssignedTask("a", { spec: { ...spec, container: reading } });
    const db = new MemoryWorkerDb();
    db.tasks.set("a", task);
    const { agent, clock, executor, last } = world({ db });
    await agent.start();
    await clock.advance(10);
    expect(agent.statusOf("a")).toMatchObject({
      state: "preparing",
      error: expect.stringContaining("waiting for a manager to send secret key") as string,
    });
    expect(executor.calls).toEqual([]);
    last().welcome();
    const set = { ...setOf([task]), secrets: [secret] };
    last().sendToAgent({ kind: "assign-all", revision: 5, set });
    await clock.advance(10);
    expect(agent.statusOf("a")).toMatchObject({ state: "running", error: null });
    const remove = { tasks: [], ...nothing, secrets: ["s1"] };
    last().sendToAgent({
      kind: "assign-diff",
      from: 5,
      revision: 6,
      put: setOf([{ ...task, id: "b" }]),
      remove,
    });
    await clock.advance(10);
    expect(agent.statusOf("b")).toMatchObject({
      state: "rejected",
      error: "secret not found: key",
    });
    await agent.stop();
  });

  test("sends a hello, runs its assigned tasks and reports their statuses", async () => {
    const { agent, clock, executor, last, told } = world();
    await agent.start();
    await clock.advance(0);
    expect(last().received[0]).toMatchObject({ kind: "hello", nodeId: "n1", statuses: [] });
    last().welcome();
    expect(told.registered).toBe(0);
    last().sendToAgent({ kind: "registered" });
    expect(told.registered).toBe(1);
    last().sendToAgent(all(5, [anAssignedTask("a")]));
    last().sendToAgent(diff(5, 6, [anAssignedTask("b")]));
    await clock.advance(10);
    expect(last().statuses).toContain("a running");
    expect(last().statuses).toContain("b running");
    expect(last().received).toContainEqual({ kind: "applied", revision: 6 });
    last().sendToAgent(diff(6, 7, [], ["a"]));
    await clock.advance(10);
    expect([...executor.containers.keys()]).toEqual(["b"]);
    await agent.stop();
  });

  test("a gap in the assignments causes a new hello", async () => {
    const { agent, clock, last, sessions } = world();
    await agent.start();
    await clock.advance(0);
    last().welcome();
    last().sendToAgent(all(5, []));
    last().sendToAgent(diff(7, 8, [anAssignedTask("a")]));
    await clock.advance(10);
    expect(sessions).toHaveLength(2);
    expect(sessions[0]?.closeReason).toContain("gap");
    expect(last().received[0]).toMatchObject({ kind: "hello" });
    await agent.stop();
  });

  test("statuses are resent until they are stored, and with each hello", async () => {
    const { agent, clock, last } = world();
    await agent.start();
    await clock.advance(0);
    last().welcome();
    last().sendToAgent(all(1, [anAssignedTask("a")]));
    await clock.advance(10);
    const times = () => last().statuses.filter((item) => item === "a running").length;
    expect(times()).toBe(1);
    await clock.advance(6_000);
    expect(times()).toBe(2);
    last().sendToAgent({ kind: "status-stored", taskIds: ["a"] });
    await clock.advance(20_000);
    expect(times()).toBe(2);
    last().close("gone");
    await clock.advance(10);
    expect(last().statuses).toEqual(["a running"]);
    await agent.stop();
  });

  test("follows a goodbye to the leader immediately", async () => {
    const { agent, clock, dialled, last } = world();
    await agent.start();
    await clock.advance(0);
    last().sendToAgent({ kind: "goodbye", reason: "not-leader", leader: "m9" });
    await clock.advance(0);
    expect(dialled).toEqual(["m1", "m9"]);
    await agent.stop();
  });

  test("the only manager follows its own address change, at startup and later", async () => {
    const t = world({ managers: ["192.0.2.9:2377"] });
    t.here.address = "192.0.2.10:2377";
    await t.agent.start();
    await settle();
    expect(t.dialled).toEqual(["192.0.2.10:2377"]);
    t.last().welcome();
    t.here.address = "192.0.2.11:2377";
    await t.clock.advance(describeMs);
    expect(t.dialled.slice(1)).toEqual(["192.0.2.11:2377"]);
  });

  test("without managers it redials with backoff, and its tasks keep running", async () => {
    const { agent, clock, dialled, down, executor, last } = world();
    await agent.start();
    await clock.advance(0);
    last().welcome();
    last().sendToAgent(all(1, [anAssignedTask("a"), anAssignedTask("b")]));
    await clock.advance(10);
    for (const name of ["m1", "m2", "m3"]) down.add(name);
    dialled.length = 0;
    last().close("power off");
    await clock.advance(0);
    expect(dialled).toEqual(["m1", "m2", "m3"]);
    await clock.advance(60_000);
    expect(dialled.length).toBeGreaterThan(9);
    expect(dialled.length).toBeLessThan(200);
    expect(agent.problem).toMatch(/^no manager answers at m\d, m\d, m\d \(refused\)/);
    executor.end("b", anExit(2));
    await settle();
    expect(executor.containers.get("a")?.state).toBe("running");
    down.clear();
    await clock.advance(10_000);
    expect(last().statuses).toEqual(["a running", "b failed"]);
    expect(agent.problem).toBeNull();
    await agent.stop();
  });

  // A new leader moves the tasks of nodes that do not connect within 6 s, and one connection
  // attempt may take 3 s.
  test.each([10_000, 11_000, 60_000])(
    "after %i ms without a leader it finds the new one within 2 s",
    async (outageMs) => {
      const { agent, clock, dialled, last } = world();
      const redirect = async (leader: string, forMs: number) => {
        for (let ms = 0; ms < forMs; ms += 10) {
          await clock.advance(10);
          if (last().closeReason === null)
            last().sendToAgent({ kind: "goodbye", reason: "not-leader", leader });
        }
      };
      await agent.start();
      await redirect("m2", outageMs);
      // The jitter in this test always gives the shortest wait, which is half of the longest.
      await redirect("m9", 1_050);
      expect(dialled).toContain("m9");
      await agent.stop();
    },
  );

  test("disconnects from a silent manager", async () => {
    const { agent, clock, sessions } = world();
    await agent.start();
    await clock.advance(3_500);
    expect(sessions[0]?.closeReason).toContain("no welcome");
    expect(sessions.length).toBeGreaterThan(1);
    await agent.stop();
  });

  test("after a restart it adopts running containers, resumes the other tasks and removes unknown containers", async () => {
    const db = new MemoryWorkerDb();
    const network = aNetwork("net");
    const attachment = {
      networkId: "net",
      address: "10.0.1.2",
      prefixLength: 24,
      mac: "02:42:0a:00:01:02",
      aliases: [],
    };
    db.networks.set("net", network);
    db.tasks.set("run", anAssignedTask("run", { attachments: [attachment] }));
    db.statuses.set("run", aStatus({ state: "running" }));
    db.tasks.set("ended", anAssignedTask("ended"));
    db.statuses.set("ended", aStatus({ state: "running" }));
    db.tasks.set("fresh", anAssignedTask("fresh"));
    const executor = new FakeExecutor();
    executor.containers.set("run", { state: "running", exit: null, waiters: [] });
    executor.containers.set("ended", { state: "exited", exit: anExit(4), waiters: [] });
    executor.containers.set("stray", { state: "running", exit: null, waiters: [] });
    const { agent, clock, networks, last } = world({ db, executor });
    await agent.start();
    await clock.advance(10);
    expect(networks.calls.slice(0, 2)).toEqual(["adopt run", "start"]);
    expect(networks.assignment?.networks).toEqual([network]);
    expect(executor.calls).not.toContain("start run");
    expect(executor.containers.get("fresh")?.state).toBe("running");
    // No manager has confirmed yet that the stray container is unwanted.
    expect(executor.containers.has("stray")).toBe(true);
    last().welcome();
    expect(db.statuses.get("ended")).toMatchObject({ state: "failed", exitCode: 4 });
    last().sendToAgent(all(9, [...db.tasks.values()]));
    await clock.advance(10);
    expect(executor.containers.has("stray")).toBe(false);
    await agent.stop();
    expect(executor.containers.get("run")?.state).toBe("running");
  });

  test("the first hello does not report a container as running if it died in a power failure", async () => {
    const db = new MemoryWorkerDb();
    db.tasks.set("a", anAssignedTask("a"));
    db.statuses.set("a", aStatus({ state: "running" }));
    const executor = new FakeExecutor();
    let report = (): void => {};
    executor.wait = () =>
      new Promise((resolve) => {
        report = () => resolve(anExit(137));
      });
    const { agent, clock, dialled, sessions } = world({ db, executor });
    await agent.start();
    await clock.advance(1_000);
    expect(dialled).toEqual([]);
    report();
    await clock.advance(10);
    expect(sessions.flatMap(({ received }) => received)).toMatchObject([
      { kind: "hello", statuses: [{ status: { state: "failed" } }] },
    ]);
  });

  test("a stop is announced as soon as there is a session", async () => {
    const { agent, clock, last } = world();
    await agent.start();
    await clock.advance(10);
    const announced = agent.announceStop();
    last().welcome();
    expect(last().received).toContainEqual({ kind: "stopping", leavesSwarm: false });
    last().sendToAgent({ kind: "stopping-stored" });
    await announced;
  });

  test.each([
    { leader: "releases the task", isStored: true, isReleased: true, afterMs: 0 },
    { leader: "keeps the task", isStored: true, isReleased: false, afterMs: handOverMs },
    { leader: "ignores the notice", isStored: false, isReleased: false, afterMs: leaderReplyMs },
  ])("a host shutdown stops tasks after $afterMs ms if the leader $leader", async (row) => {
    const { agent, clock, executor, last } = world();
    await agent.start();
    await clock.advance(0);
    last().welcome();
    last().sendToAgent(all(1, [anAssignedTask("a")]));
    await clock.advance(10);
    void agent.hostShutdown.handOver().then(() => agent.hostShutdown.stopTasks(1_000));
    expect(last().received).toContainEqual({ kind: "host-shutdown" });
    if (row.isStored) last().sendToAgent({ kind: "stopping-stored" });
    await clock.advance(Math.max(0, row.afterMs - 100));
    expect(agent.statusOf("a")?.state).toBe("running");
    const desired = row.isReleased ? "shutdown" : "running";
    last().sendToAgent(diff(1, 2, [{ ...anAssignedTask("a"), desired }, anAssignedTask("late")]));
    await clock.advance(200);
    expect(agent.statusOf("a")?.state).toBe("shutdown");
    expect(executor.containers.has("late")).toBe(false);
  });

  test("a host shutdown does not wait for managers that cannot be reached", async () => {
    const { agent, clock, down } = world({ managers: ["m1"] });
    down.add("m1");
    await agent.start();
    await clock.advance(10);
    await agent.hostShutdown.handOver();
    await agent.hostShutdown.stopTasks(1_000);
    expect(agent.connected).toBe(false);
  });

  test("leaving shuts everything down", async () => {
    const { agent, clock, db, executor, last } = world();
    await agent.start();
    await clock.advance(0);
    last().welcome();
    last().sendToAgent(all(1, [anAssignedTask("a"), anAssignedTask("b")]));
    await clock.advance(10);
    await agent.leave();
    expect(last().received.at(-1)).toEqual({ kind: "stopping", leavesSwarm: true });
    expect(executor.containers.size).toBe(0);
    expect(db.tasks.size).toBe(0);
  });
});

describe("conditions", () => {
  /** The disk is full, but the node notices that only when it is examined. */
  function fullDisk() {
    const conditions = [{ kind: "disk-full", effect: "block", message: "0 B" } as const];
    const state = { isKnown: false, notify: () => {} };
    const source: ConditionSource = {
      current: () => (state.isKnown ? conditions : []),
      async examine() {
        state.isKnown = true;
        state.notify();
      },
      setClockOffset() {},
      onChange(listener) {
        state.notify = listener;
        return () => {};
      },
    };
    return { conditions, state, source };
  }

  test.for(["prepare", "create"])(
    "a task whose %s step meets a full disk waits, and the managers are told",
    async (step) => {
      const { conditions, state, source } = fullDisk();
      const { agent, clock, executor, last } = world({ conditions: source });
      executor.failures.set(step, [new Error("no space left on device")]);
      await agent.start();
      await clock.advance(10);
      last().welcome();
      last().sendToAgent(all(1, [anAssignedTask("a")]));
      await clock.advance(20_000);
      expect(agent.statusOf("a")?.error).toBe("this node cannot start tasks (disk-full)");
      expect(agent.statusOf("a")?.reason?.kind).toBe("node-blocked");
      expect(last().received.find(({ kind }) => kind === "describe")).toMatchObject({
        description: { conditions },
      });
      state.isKnown = false;
      state.notify();
      await clock.advance(10);
      expect(agent.statusOf("a")).toMatchObject({ state: "running", error: null });
    },
  );

  test("a running task whose status was not saved is adopted on a blocked node", async () => {
    const first = world();
    first.db.saveStatus = async () => {};
    await first.agent.start();
    await first.clock.advance(10);
    first.last().welcome();
    first.last().sendToAgent(all(1, [anAssignedTask("a")]));
    await first.clock.advance(10);
    await first.agent.stop();
    const { state, source } = fullDisk();
    state.isKnown = true;
    const { agent, clock } = world({ executor: first.executor, db: first.db, conditions: source });
    await agent.start();
    await clock.advance(10);
    expect(agent.statusOf("a")).toMatchObject({ state: "running", error: null });
  });
});

import { describe, expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { present } from "../lib/assert.ts";
import type { InstantMs } from "../lib/clock.ts";
import { silentLog } from "../lib/log.ts";
import { insertRow, updateRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { ActionGroup } from "../store/types.ts";
import { type Controller, type Decision, inSteps } from "./common/controller.ts";
import { type ControllerLoop, createControllerLoop } from "./controller-loop.ts";
import {
  entriesInFlightMax,
  groupsPerEntryMax,
  keysPerTurnMax,
  proposeRetryMs,
  refusedRetryMs,
  sliceMsMax,
} from "./loop-limits.ts";
import { createTestClock, settle } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";
import { createTestRandom } from "./testing/random.ts";
import { testNode } from "./testing/rows.ts";

/** Creates a controller for node rows whose decisions the test provides. */
function nodesController(
  decide: (id: string, state: string | null, now: InstantMs, version: number) => Partial<Decision>,
): Controller {
  return {
    name: "nodes",
    *keysForChange(changed) {
      if (changed.table === "nodes") yield (changed.after ?? changed.before)?.id ?? "";
    },
    *keysAtStart(view) {
      for (const node of view.table("nodes").all()) yield node.id;
    },
    reconcile(key, view, now) {
      const node = view.table("nodes").get(key);
      const decision = decide(key, node?.stateMessage ?? null, now, node?.meta.version ?? 0);
      return { groups: decision.groups ?? [], requeueAt: decision.requeueAt ?? null };
    },
  };
}

function setUp(...controllers: Controller[]) {
  const clock = createTestClock();
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, clock);
  const bugs: Error[] = [];
  const loop: ControllerLoop = createControllerLoop({
    store,
    proposer,
    clock,
    random: createTestRandom(),
    log: silentLog,
    controllers,
    onBug: (error) => bugs.push(error),
  });
  const node = (id: string) => {
    const found = store.view().table("nodes").get(id);
    if (found === undefined) throw new Error(`no node ${id}`);
    return found;
  };
  const mark = (id: string, stateMessage: string): ActionGroup => [
    updateRow("nodes", node(id), { stateMessage }),
  ];
  return { clock, store, proposer, bugs, loop, node, mark };
}

describe("the controller loop", () => {
  test("holds back a refused write, and proposes it once it is admitted", async () => {
    const { clock, store, proposer, node, mark } = setUp();
    await proposer.propose([[insertRow("nodes", testNode("a"))]]);
    let isAdmitted = false;
    const controllers = [
      nodesController((id, state) => (state === "done" ? {} : { groups: [mark(id, "done")] })),
    ];
    const dependencies = { store, proposer, clock, random: createTestRandom(), log: silentLog };
    createControllerLoop({ ...dependencies, controllers, admits: () => isAdmitted }).start();
    await clock.advance(5_000);
    expect(node("a").stateMessage).not.toBe("done");
    isAdmitted = true;
    await clock.advance(refusedRetryMs);
    expect(node("a").stateMessage).toBe("done");
  });

  test("runs every controller in a pass, even if one has more keys than it can handle", async () => {
    const looked: string[] = [];
    const named = (name: string) =>
      nodesController(() => {
        looked.push(name);
        return {};
      });
    const t = setUp(named("first"), named("second"));
    const nodes = Array.from({ length: keysPerTurnMax + 1 }, (_, at) => testNode(`n${at}`));
    t.proposer.commit(nodes.map((node) => insertRow("nodes", node)));
    t.loop.start();
    await settle();
    expect(looked.slice(keysPerTurnMax - 1, keysPerTurnMax + 1)).toEqual(["first", "second"]);
    expect(looked).toHaveLength(2 * keysPerTurnMax);
  });

  test("does not let an expensive key starve the cheap keys of a later controller", async () => {
    const clock = createTestClock();
    const store = createStore(controlFeatures);
    const looked: string[] = [];
    let elapsedMs = 0;
    const costing = (name: string, costMs: number, keys: number): Controller => ({
      name,
      keysForChange: () => [],
      keysAtStart: () => Array.from({ length: keys }, (_, at) => String(at)),
      reconcile() {
        looked.push(name);
        elapsedMs += costMs;
        return { groups: [], requeueAt: null };
      },
    });
    createControllerLoop({
      store,
      proposer: createTestProposer(store, clock),
      clock,
      random: createTestRandom(),
      log: silentLog,
      controllers: [costing("expensive", 1_000, 2), costing("cheap", 1, 500)],
      stopwatch: () => elapsedMs,
    }).start();
    await clock.advance(100);
    expect(looked.lastIndexOf("expensive")).toBe(501);
  });

  test("pauses a long reconciliation on one view, and repeats it after a change", async () => {
    const clock = createTestClock();
    const store = createStore(controlFeatures);
    const proposer = createTestProposer(store, clock);
    proposer.commit([insertRow("nodes", testNode("a", { stateMessage: "old" }))]);
    const seen: string[] = [];
    let elapsedMs = 0;
    const slow = inSteps(function* (key, view) {
      for (let step = 0; step < 3; step++) {
        seen.push(view.table("nodes").get(key)?.stateMessage ?? "");
        elapsedMs += 1_000;
        yield;
      }
      return { groups: [], requeueAt: null };
    });
    const loop = createControllerLoop({
      store,
      proposer,
      clock,
      random: createTestRandom(),
      log: silentLog,
      controllers: [{ ...nodesController(() => ({})), ...slow }],
      stopwatch: () => elapsedMs,
    });
    loop.start();
    await settle();
    expect([seen, loop.isIdle()]).toEqual([["old"], false]);
    const [node] = store.view().table("nodes").all();
    proposer.commit([updateRow("nodes", present(node, "the node"), { stateMessage: "new" })]);
    await clock.advance(100);
    expect([seen, loop.isIdle()]).toEqual([["old", "old", "old", "new", "new", "new"], true]);
  });

  test("reconciles a key that became ready while the pass was paused at a later controller", async () => {
    const clock = createTestClock();
    const store = createStore(controlFeatures);
    const proposer = createTestProposer(store, clock);
    const looked: string[] = [];
    let elapsedMs = 0;
    const first = nodesController((id) => {
      looked.push(id);
      return {};
    });
    const slow: Controller = {
      name: "slow",
      keysForChange: () => [],
      keysAtStart: () => ["once"],
      ...inSteps(function* () {
        elapsedMs += sliceMsMax;
        yield;
        return { groups: [], requeueAt: null };
      }),
    };
    const random = createTestRandom();
    const parts = { store, proposer, clock, random, log: silentLog, stopwatch: () => elapsedMs };
    createControllerLoop({ ...parts, controllers: [first, slow] }).start();
    await settle();
    proposer.commit([insertRow("nodes", testNode("a"))]);
    await clock.advance(100);
    expect(looked).toEqual(["a"]);
  });

  test("reconciles every key of a change that affects more keys than fit in one pass", async () => {
    const looked = new Set<string>();
    const keys = Array.from({ length: 3 * keysPerTurnMax }, (_, at) => `k${at}`);
    const controller = nodesController((id) => {
      looked.add(id);
      return {};
    });
    const t = setUp({ ...controller, keysAtStart: () => keys });
    t.loop.start();
    await t.clock.advance(100);
    expect([[...looked], t.loop.isIdle()]).toEqual([keys, true]);
  });

  test("reconciles the keys of a change, and again after its own write", async () => {
    const looked: (string | null)[] = [];
    const t = setUp(
      nodesController((id, state) => {
        looked.push(state);
        return state === "" ? { groups: [t.mark(id, "seen")] } : {};
      }),
    );
    t.loop.start();
    t.proposer.commit([insertRow("nodes", testNode("n1"))]);
    await t.clock.advance(0);
    expect(looked).toEqual(["", "seen"]);
    expect(t.loop.isIdle()).toBe(true);
  });

  test("batches the decisions of one pass into one entry, up to the limit", async () => {
    const t = setUp(
      nodesController((id, state) => (state === "" ? { groups: [t.mark(id, "seen")] } : {})),
    );
    const count = groupsPerEntryMax + 10;
    t.proposer.commit(
      ...Array.from({ length: count }, (_, index) => [insertRow("nodes", testNode(`n${index}`))]),
    );
    t.loop.start();
    await t.clock.advance(0);
    expect(t.proposer.entries.slice(1).map(({ length }) => length)).toEqual([
      groupsPerEntryMax,
      10,
    ]);
  });

  test("does not reconcile a key whose entry is in flight", async () => {
    const looked: string[] = [];
    const t = setUp(
      nodesController((id, state) => {
        looked.push(id);
        return state === "" ? { groups: [t.mark(id, "seen")] } : {};
      }),
    );
    t.proposer.commit([insertRow("nodes", testNode("n1"))], [insertRow("nodes", testNode("n2"))]);
    const waiting: (() => void)[] = [];
    const propose = t.proposer.propose.bind(t.proposer);
    t.proposer.propose = async (groups) => {
      await new Promise<void>((resolve) => waiting.push(resolve));
      return await propose(groups);
    };
    t.loop.start();
    await settle();
    expect(looked).toEqual(["n1", "n2"]);
    // Another writer changes the row. The key waits for its result, finds a conflict and is
    // reconciled again.
    t.proposer.commit(t.mark("n1", ""));
    await settle();
    expect(looked).toEqual(["n1", "n2"]);
    for (const resolve of waiting.splice(0)) resolve();
    await settle();
    for (const resolve of waiting.splice(0)) resolve();
    await settle();
    expect(t.node("n1").stateMessage).toBe("seen");
    expect(looked.filter((id) => id === "n1")).toHaveLength(3);
    expect(t.loop.isIdle()).toBe(true);
  });

  test("limits the number of entries in flight", async () => {
    const t = setUp(
      nodesController((id, state) => (state === "" ? { groups: [t.mark(id, "seen")] } : {})),
    );
    let underWay = 0;
    t.proposer.propose = () => {
      underWay += 1;
      return new Promise(() => {});
    };
    t.loop.start();
    for (let index = 0; index < 3 * entriesInFlightMax; index += 1) {
      t.proposer.commit([insertRow("nodes", testNode(`n${index}`))]);
      await t.clock.advance(0);
    }
    expect(underWay).toBe(entriesInFlightMax);
    expect(t.loop.isIdle()).toBe(false);
  });

  test("requeues a key at the requested time, and not earlier", async () => {
    const looked: number[] = [];
    const t = setUp(
      nodesController((_id, _state, now) => {
        looked.push(now);
        return looked.length < 3 ? { requeueAt: (now + 1_000) as InstantMs } : {};
      }),
    );
    t.proposer.commit([insertRow("nodes", testNode("n1"))]);
    t.loop.start();
    await t.clock.advance(10_000);
    expect(looked.map((at) => at - (looked[0] ?? 0))).toEqual([0, 1_000, 2_000]);
    expect(t.clock.pending).toBe(0);
  });

  test("reconciles again if the proposal failed for lack of a leader", async () => {
    const t = setUp(
      nodesController((id, state) => (state === "" ? { groups: [t.mark(id, "seen")] } : {})),
    );
    t.proposer.commit([insertRow("nodes", testNode("n1"))]);
    t.proposer.unavailable = true;
    t.loop.start();
    await t.clock.advance(proposeRetryMs / 2);
    expect(t.loop.isIdle()).toBe(false);
    t.proposer.unavailable = false;
    await t.clock.advance(proposeRetryMs);
    expect(t.node("n1").stateMessage).toBe("seen");
  });

  test("drops all state when it stops, and starts over when it is restarted", async () => {
    let looks = 0;
    const t = setUp(
      nodesController((_id, _state, now) => {
        looks += 1;
        return { requeueAt: (now + 1_000) as InstantMs };
      }),
    );
    t.proposer.commit([insertRow("nodes", testNode("n1"))]);
    t.loop.start();
    await t.clock.advance(0);
    t.loop.stop();
    expect(t.clock.pending).toBe(0);
    t.proposer.commit(t.mark("n1", "changed"));
    await t.clock.advance(5_000);
    expect(looks).toBe(1);
    t.loop.start();
    await t.clock.advance(0);
    expect(looks).toBe(2);
    t.loop.stop();
  });

  test("stops if a controller throws, and reports the controller, key and index", async () => {
    const t = setUp(
      nodesController(() => {
        throw new Error("boom");
      }),
    );
    t.proposer.commit([insertRow("nodes", testNode("n1"))]);
    t.loop.start();
    await t.clock.advance(0);
    expect(t.bugs.map(({ message }) => message)).toEqual([
      "controller nodes failed to reconcile n1 at index 1: boom",
    ]);
  });
});

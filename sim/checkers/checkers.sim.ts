// Verifies that every checker detects a violation, by feeding it events that break its invariant.
import { expect, test, vi } from "vitest";
import { controlFeatures } from "../../src/features/control-features.ts";
import type { InstantMs } from "../../src/lib/clock.ts";
import {
  testNode,
  testService,
  testServiceSpec,
  testTask,
} from "../../src/manager/testing/rows.ts";
import type { Task } from "../../src/model/task.ts";
import type { HardState, Message, RaftStatus } from "../../src/raft/types.ts";
import { createStore } from "../../src/store/store.ts";
import type { Change, Committed } from "../../src/store/types.ts";
import { createDisk, type SimDisk } from "../disk.ts";
import { createRandom } from "../random.ts";
import { World } from "../world.ts";
import { RowChecker } from "./rows.ts";
import { SafetyChecker } from "./safety.ts";

interface Fixture {
  readonly world: World;
  readonly safety: SafetyChecker;
  readonly rows: RowChecker;
  readonly disk: SimDisk;
}
function setUp(): Fixture {
  const world = new World();
  const rows = new RowChecker(world);
  const safety = new SafetyChecker(world, rows);
  const disk = createDisk("d", world, createRandom(1), () => {});
  return { world, safety, rows, disk };
}
const heartbeat = (from: string, term: number): Message => ({
  kind: "heartbeat",
  from,
  to: "x",
  term,
  commit: 0,
  readId: null,
});
const committed = (index: number, ok = true, changes: readonly Change[] = []): Committed => ({
  index,
  proposalId: "p",
  results: ok ? [{ ok }] : [{ ok, reason: "stale", table: "tasks", id: "t" }],
  changes,
});
const body = (proposalId: string) => ({ proposalId, at: 0 as InstantMs, groups: [] });
const save = (hardState: HardState) => ({ hardState, entries: [], snapshot: null });
const entry = (text: string) => ({
  index: 1,
  term: 1,
  kind: "normal" as const,
  data: new TextEncoder().encode(text),
});
const task = (changed: Partial<Task>): Task => ({
  ...testTask("t", { id: "s", spec: testServiceSpec(), specVersion: 1 }),
  meta: { version: 1, createdAt: 0 as InstantMs, updatedAt: 0 as InstantMs },
  ...changed,
});
const step = (number: number, changed: Partial<Task> = {}): Task =>
  task({
    desired: "running",
    oneOff: { kind: "step", number, count: 2, deadline: null, removeAt: null },
    ...changed,
  });
function serviceWithSteps(): Change {
  const spec = testServiceSpec({ labels: { "shoal.pre_start": '[{"command":["step"]}]' } });
  const after = { ...testService("s", spec), meta: task({}).meta };
  return { table: "services", before: null, after };
}
const taskChange = (before: Task | null, after: Task | null): Change => ({
  table: "tasks",
  before,
  after,
});
const inState = (state: Task["status"]["state"]): Task["status"] => ({ ...task({}).status, state });
const attached = (id: string): Task =>
  task({
    id,
    attachments: [{ networkId: "n", address: "10.0.0.2", prefixLength: 24, mac: "", aliases: [] }],
  });

test.each<[string, (fixture: Fixture) => void]>([
  [
    "two leaders",
    ({ safety }) => {
      safety.sent(heartbeat("a", 3));
      safety.sent(heartbeat("b", 3));
    },
  ],
  [
    "two votes",
    ({ safety, disk }) => {
      safety.saved(disk, save({ term: 2, vote: "a", commit: 0 }));
      safety.saved(disk, save({ term: 2, vote: "b", commit: 0 }));
    },
  ],
  [
    "regressed",
    ({ safety, disk }) => {
      safety.saved(disk, save({ term: 2, vote: null, commit: 5 }));
      safety.saved(disk, save({ term: 2, vote: null, commit: 4 }));
    },
  ],
  [
    "two different entries",
    ({ safety, disk }) => {
      safety.saved(disk, { hardState: null, snapshot: null, entries: [entry("a")] });
      safety.saved(disk, { hardState: null, snapshot: null, entries: [entry("b")] });
    },
  ],
  [
    "another manager",
    ({ safety }) => {
      safety.applied("a", 1, body("p"), committed(1), createStore(controlFeatures));
      safety.applied("b", 1, body("p"), committed(1, false), createStore(controlFeatures));
    },
  ],
  [
    "is lost",
    ({ safety }) => {
      safety.acknowledge("p", 7);
      safety.checkAcknowledgedWrites();
    },
  ],
  [
    "no majority has on disk",
    ({ safety }) => {
      const empty = { outgoing: [], learners: [], learnersNext: [], autoLeave: false };
      safety.memberships = () => [{ ...empty, voters: ["a", "b", "c"] }];
      safety.applied("a", 1, body("p"), committed(1), createStore(controlFeatures));
    },
  ],
  [
    "is desired running after shutdown",
    ({ rows }) => {
      const change = taskChange(task({ desired: "shutdown" }), task({ desired: "running" }));
      rows.committed(committed(2, true, [change]));
    },
  ],
  [
    "is starting after running",
    ({ rows }) => {
      const before = task({ status: inState("running") });
      const now = task({ status: inState("starting") });
      rows.committed(committed(2, true, [taskChange(before, now)]));
    },
  ],
  [
    "but its process runs",
    ({ rows }) => {
      rows.findRunningHost = () => "host";
      const before = task({ status: inState("running") });
      const now = task({ status: inState("shutdown") });
      rows.committed(committed(2, true, [taskChange(before, now)]));
    },
  ],
  [
    "is allocated 10.0.0.2, which is in use by task a",
    ({ rows }) => {
      const changes = [taskChange(null, attached("a")), taskChange(null, attached("b"))];
      rows.committed(committed(2, true, changes));
    },
  ],
  [
    "service s is allocated tcp/80, which is in use by service r",
    ({ rows }) => {
      const port = {
        name: "",
        protocol: "tcp",
        target: 80,
        published: 80,
        mode: "ingress",
      } as const;
      const published = (id: string): Change => {
        const endpoint = { ports: [port], virtualAddresses: [] };
        const { meta } = task({});
        const after = { ...testService(id, testServiceSpec()), endpoint, meta };
        return { table: "services", before: null, after };
      };
      rows.committed(committed(2, true, [published("r"), published("s")]));
    },
  ],
  [
    "is created for slot s/0/1, where task t has completed",
    ({ rows }) => {
      const run = task({ jobIteration: 0, status: inState("running") });
      const done = task({ jobIteration: 0, status: inState("complete") });
      rows.committed(committed(2, true, [taskChange(run, done)]));
      rows.committed(committed(3, true, [taskChange(null, { ...run, id: "u" })]));
    },
  ],
  [
    "tasks t and u both complete slot s/0/1",
    ({ rows }) => {
      for (const id of ["t", "u"]) {
        const run = task({ id, jobIteration: 0, status: inState("running") });
        const done = task({ id, jobIteration: 0, status: inState("complete") });
        rows.committed(committed(2, true, [taskChange(run, done)]));
      }
    },
  ],
  [
    "is preempted for web.1, which does not have a higher priority",
    ({ rows }) => {
      const madeRoomFor = { name: "web.1", priority: 0 };
      const change = taskChange(task({ nodeId: "n" }), task({ nodeId: "n", madeRoomFor }));
      rows.committed(committed(2, true, [change]));
    },
  ],
  [
    "is preempted for web.1, although n has had room for it since",
    ({ world, rows }) => {
      const before = task({ nodeId: "n", status: inState("running") });
      const { meta } = before;
      const later = { ...meta, updatedAt: world.after(9_000) };
      const after = { ...before, meta: later, madeRoomFor: { name: "web.1", priority: 0 } };
      const service = (id: string, priority: string): Change => {
        const spec = testServiceSpec({ labels: { "shoal.priority": priority } });
        return { table: "services", before: null, after: { ...testService(id, spec), meta } };
      };
      const node: Change = { table: "nodes", before: null, after: { ...testNode("n"), meta } };
      const changes = [node, service("s", "-5"), service("r", "0"), taskChange(null, before)];
      rows.committed(committed(2, true, changes));
      rows.committed(committed(3, true, [taskChange(before, after)]));
    },
  ],
  [
    "task u is created in slot s/1, whose last task t completed",
    ({ rows }) => {
      const restart = {
        condition: "on-failure",
        delayNs: null,
        maxAttempts: null,
        windowNs: null,
      } as const;
      const running = task({ spec: { ...task({}).spec, restart }, status: inState("running") });
      const complete = { ...running, status: inState("complete") };
      rows.committed(committed(2, true, [taskChange(null, running)]));
      rows.committed(committed(3, true, [taskChange(running, complete)]));
      rows.committed(committed(4, true, [taskChange(null, task({ id: "u" }))]));
    },
  ],
  [
    "task t is stopped while node n routes clients to it",
    ({ rows }) => {
      rows.backends.applied("n", new Set(["t"]));
      const change = taskChange(task({}), task({ desired: "shutdown" }));
      rows.committed(committed(2, true, [change]));
      rows.backends.checkStop("t");
    },
  ],
  [
    "task u repeats the release step s/1/1",
    ({ rows }) => {
      const changes = ["t", "u"].map((id) => taskChange(null, step(1, { id })));
      rows.committed(committed(2, true, changes));
    },
  ],
  [
    "is release step 2, but the one before has not succeeded",
    ({ rows }) => rows.committed(committed(2, true, [taskChange(null, step(2))])),
  ],
  [
    "may start before the release steps of s/VERSION=2 have succeeded",
    ({ rows }) => {
      const { spec } = task({});
      const container = { ...spec.container, env: ["VERSION=2"] };
      const replica = task({ spec: { ...spec, container }, desired: "running" });
      rows.committed(committed(2, true, [serviceWithSteps(), taskChange(null, replica)]));
    },
  ],
  [
    "is a running release step, and is stopped",
    ({ rows }) => {
      const running = step(1, { status: inState("running"), desired: "running" });
      const change = taskChange(running, { ...running, desired: "shutdown" });
      rows.committed(committed(2, true, [serviceWithSteps(), change]));
    },
  ],
])("a checker reports: %s", async (message, trigger) => {
  const fixture = setUp();
  trigger(fixture);
  await expect(fixture.world.run(fixture.world.after(1))).rejects.toThrow(message);
});

test.each([
  [7, [expect.stringContaining("is applied elsewhere")]],
  [8, []],
])("a leader of term 7 lacks an entry that was applied in term %i", (term, violations) => {
  const { world, safety, disk } = setUp();
  const fail = vi.spyOn(world, "fail");
  safety.getStatus = () => ({ lastIndex: 32 }) as RaftStatus;
  safety.saved(disk, save({ term, vote: "b", commit: 0 }));
  safety.skipped("b", 33);
  safety.sent(heartbeat("a", 7));
  expect(fail.mock.calls.flat()).toEqual(violations);
});

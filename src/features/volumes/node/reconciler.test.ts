import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { instant } from "../../../model/testing/rows.ts";
import type { AssignedTask } from "../../../wire/session.ts";
import type {
  HolderAssignment,
  StandbyAssignment,
  VolumeAssignment,
  VolumeProbe,
  VolumeReport,
} from "../../../wire/volumes.ts";
import { FakeClock, settle } from "../../../worker/testing/fake-clock.ts";
import { VolumeReconciler } from "./reconciler.ts";
import type { VolumeHost } from "./volume-host.ts";

test("a standby report that is repeated for a new leader states the copy's age at that time", async () => {
  const clock = new FakeClock();
  const reports: VolumeReport[] = [];
  const host: Partial<VolumeHost> = {
    onChange: () => () => {},
    inventory: async () => ({ hasCopies: false, unregistered: [] }),
    cleanUp: async () => {},
    updateStandby: async () => 200,
  };
  const reconciler = new VolumeReconciler({
    host: host as VolumeHost,
    clock,
    log: silentLog,
    send: (report) => reports.push(report),
    onReady: () => {},
  });
  reconciler.assign([{ role: "standby", copyId: "copy", runId: "run" } as StandbyAssignment]);
  await expect.poll(() => reports).toHaveLength(1);
  await clock.advance(60_000);
  reconciler.sessionStarted();
  expect(reports).toMatchObject([{ ageMs: 200 }, { ageMs: 60_200 }]);
  await reconciler.stop();
});

test("a volume is measured again after a backup", async () => {
  const reports: VolumeReport[] = [];
  const sizes = [4_096, 40_000_000];
  const store = { backup: async () => ({ snapshot: { id: "s" }, warning: null }) };
  const host = {
    onChange: () => () => {},
    inventory: async () => ({ hasCopies: false, unregistered: [] }),
    cleanUp: async () => {},
    hold: async () => undefined,
    measure: async () => sizes.shift(),
    backups: { store, findDirectory: async () => "/data" },
  };
  const reconciler = new VolumeReconciler({
    host: host as unknown as VolumeHost,
    clock: new FakeClock(),
    log: silentLog,
    send: (report) => reports.push(report),
    onReady: () => {},
  });
  const holder = { role: "holder", volumeId: "v", copyId: "c", state: "ready", readers: [] };
  const secret = { name: "s", data: btoa("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=p") };
  const listSizes = () => reports.flatMap((x) => (x.kind === "holder" && x.sizeBytes) || []);
  reconciler.assign([holder as unknown as HolderAssignment]);
  await expect.poll(listSizes).toEqual([4_096]);
  const backup = { id: "b", kind: "backup", mode: "live", secret };
  reconciler.assign([{ ...holder, backup } as unknown as HolderAssignment]);
  await expect.poll(listSizes).toEqual([4_096, 40_000_000]);
  await reconciler.stop();
});

function openReconciler(methods: Partial<VolumeHost>) {
  const [clock, reports] = [new FakeClock(), [] as VolumeReport[]];
  const host: Partial<VolumeHost> = {
    onChange: () => () => {},
    inventory: async () => ({ hasCopies: false, unregistered: [] }),
    cleanUp: async () => {},
    hold: async () => undefined,
    measure: async () => 0,
    ...methods,
  };
  const reconciler = new VolumeReconciler({
    host: host as VolumeHost,
    clock,
    log: silentLog,
    send: (report) => reports.push(report),
    onReady: () => {},
  });
  onTestFinished(() => reconciler.stop());
  return { reconciler, clock, reports };
}

const copy = { volumeId: "v", name: "db", copyId: "c" };
const held = {
  role: "holder",
  ...copy,
  state: "ready",
  labels: {},
  isSealed: false,
  readers: [],
} as const;

test.for<[string, Partial<HolderAssignment>, boolean, string | null]>([
  ["the valid copy", {}, true, null],
  ["no assignment", { name: "other" }, true, "waiting for the managers to assign"],
  ["another copy", { copyId: "other" }, true, "waiting for the managers to assign"],
  ["a sealed copy", { isSealed: true }, true, "waiting for the managers to assign"],
  ["an unconfirmed copy", { state: "activating" }, true, "waiting for the managers to confirm"],
  ["a copy that is being created", { state: "creating" }, false, "volume db is creating"],
  ["a copy that has vanished", {}, false, "volume db is missing on this node: gone"],
])("a task starts or waits on a node with %s", async ([, changes, isOnDisk, message]) => {
  const verify = async () => (isOnDisk ? undefined : Promise.reject(new Error("gone")));
  const { reconciler } = openReconciler({ verify });
  reconciler.assign([{ ...held, ...changes }]);
  const checked = reconciler.checkTask({ id: "t", volumes: [copy] } as unknown as AssignedTask);
  if (message === null) await expect(checked).resolves.toBeUndefined();
  else await expect(checked).rejects.toThrow(message);
});

test("a clean-up spares the copies that are assigned, or that the leader may yet choose", async () => {
  let isAssigned = (_copyId: string) => false;
  let finishProbe = (_probe: VolumeProbe) => {};
  const { reconciler } = openReconciler({
    cleanUp: async (predicate) => {
      isAssigned = predicate;
    },
    probe: () =>
      new Promise((resolve) => {
        finishProbe = resolve;
      }),
  });
  const listSpared = async (...assignments: VolumeAssignment[]) => {
    reconciler.assign(assignments);
    await settle();
    return ["c", "found", "spare", "other"].filter(isAssigned);
  };
  const probe = { role: "probe", volumeId: "v", name: "db" } as const;
  expect(await listSpared(probe)).toEqual(["c", "found", "spare", "other"]);
  finishProbe({
    result: "data",
    copyId: "found",
    spares: [{ copyId: "spare", takenAt: instant(1) }],
  });
  expect(await listSpared(probe)).toEqual(["found", "spare"]);
  expect(await listSpared({ role: "keep", ...copy })).toEqual(["c"]);
  expect(await listSpared()).toEqual([]);
});

test("a volume that cannot be read is reported to have data", async () => {
  const { reconciler, reports } = openReconciler({ probe: () => Promise.reject(new Error("EIO")) });
  reconciler.assign([{ role: "probe", volumeId: "v", name: "db" }]);
  await settle();
  expect(reports).toEqual([{ kind: "probe", volumeId: "v", result: "data" }]);
});

test.for([
  ["seal", []],
  ["expire", [{ kind: "set-aside", volumeId: "v", copyId: "c" }]],
] as const)(
  "an old copy that must %s is reported only once it has lost its name",
  async ([action, expected]) => {
    const errors = [new Error("in use")];
    const setAside = async () => (errors.length > 0 ? Promise.reject(errors.pop()) : undefined);
    const { reconciler, clock, reports } = openReconciler({ setAside });
    reconciler.assign([{ role: "old", ...copy, action }]);
    await settle();
    expect(reports).toEqual([]);
    await clock.advance(60_000);
    expect(reports).toEqual(expected);
  },
);

test("the job of a copy starts after the previous one has stopped writing, whose result is dropped", async () => {
  const finishes: (() => void)[] = [];
  const receive = () => new Promise<void>((resolve) => finishes.push(resolve));
  const { reconciler, reports } = openReconciler({ receive });
  const target = {
    role: "target",
    ...copy,
    transferId: "t",
    kind: "move",
    labels: {},
    source: null,
    images: [],
  } as const;
  for (const isFinal of [false, true]) {
    reconciler.assign([{ ...target, isFinal }]);
    await settle();
    expect(finishes).toHaveLength(1);
  }
  for (const index of [0, 1]) {
    finishes[index]?.();
    await settle();
  }
  expect(reports).toMatchObject([{ kind: "target", isFinal: true, error: null }]);
});

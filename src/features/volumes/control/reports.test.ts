/** A node can change a volume's row only with the result of its own, current assignment. */
import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { instant } from "../../../model/testing/rows.ts";
import type { AssignmentReport, UnregisteredVolume } from "../../../wire/volumes.ts";
import { noStandbyRuns } from "../model/managed-volume.ts";
import type { VolumeBackup } from "../model/volume-backup.ts";
import { storeLocation } from "./locate.ts";
import { requireVolume } from "./lookup.ts";
import { registerVolume } from "./register.ts";
import { storeReport } from "./reports.ts";
import { testCopy } from "./testing/volume-fixture.ts";
import { createVolumeRows, moveToN2 } from "./testing/volume-rows.ts";

const view = createVolumeRows({
  volume: {
    transfer: { ...present(moveToN2, "the move"), phase: "last-pass" },
    copies: [testCopy("next-standby", "n2", "standby"), testCopy("replaced", "n2", "old")],
    standbyRuns: { ...noStandbyRuns, runId: "run" },
  },
}).view();
const progress = { pass: 1, bytes: 1 };

test.for<[string, string, object, readonly object[]]>([
  [
    "target",
    "n2",
    { transferId: "move", isFinal: true, error: null },
    [{ transferId: "earlier" }, { isFinal: false }, { isFinal: "true" }],
  ],
  [
    "standby",
    "n2",
    { runId: "run", ageMs: 0, error: null },
    [{ runId: "earlier" }, { runId: null }],
  ],
  [
    "progress",
    "n2",
    { transferId: "move", progress },
    [{ transferId: "earlier" }, { progress: null }],
  ],
  ["set-aside", "n2", { copyId: "old" }, [{ copyId: "standby" }, { copyId: "valid" }]],
  ["removed", "n1", { copyId: "valid" }, [{ copyId: "old" }]],
  ["pause", "n1", { cause: "backup", durationMs: 1 }, [{ cause: "move" }, { durationMs: -1 }]],
])(
  "a report of the kind %s counts only if it matches the assignment",
  ([kind, nodeId, fields, flaws]) => {
    const store = (sender: string, flaw: object = {}) => {
      const report = { kind, volumeId: "v", ...fields, ...flaw } as AssignmentReport;
      return storeReport(report, sender, view, instant(1));
    };
    expect(store(nodeId)).not.toBeNull();
    expect(store("n3")).toBeNull();
    for (const flaw of [...flaws, { volumeId: "other" }, { kind: "unknown" }]) {
      expect(store(nodeId, flaw), JSON.stringify(flaw)).toBeNull();
    }
  },
);

test("a volume is not located before every ready node has replied", () => {
  const rows = createVolumeRows({ volume: { state: "locating", nodeId: null } }).view();
  const locate = (...nodeIds: string[]) => {
    const probes = new Map(nodeIds.map((id) => [id, { result: "none" } as const]));
    return storeLocation(requireVolume(rows, "shop_db"), probes, rows);
  };
  expect(locate("n1", "n2")).toBeNull();
  expect(locate("n1", "n2", "n3")).toMatchObject({ row: { state: "unplaced" } });
});

test.for<[string, object, string | null]>([
  ["a new volume", {}, ""],
  ["a kept copy", { keptFrom: { name: "shop_db", at: 1 } }, "shop"],
  ["a kept copy of an unknown volume", { keptFrom: { name: "shop_other", at: 1 } }, ""],
  ["a kept copy without a valid time", { keptFrom: { name: "shop_db", at: Number.NaN } }, ""],
  ["the name of a managed volume", { name: "shop_db" }, null],
  ["no labels", { labels: null }, null],
  ["a label that is not a text", { labels: { "shoal.volume": "pinned", a: 1 } }, null],
  ["an invalid label", { labels: { "shoal.volume": "sometimes" } }, null],
])("a node announces %s", ([, fields, stack]) => {
  const announced = { name: "blog_db", labels: { "shoal.volume": "pinned" }, ...fields };
  const action = registerVolume(announced as UnregisteredVolume, "n3", view, createTestRandom(1));
  if (stack === null) expect(action).toBeNull();
  else expect(action).toMatchObject({ row: { nodeId: "n3", state: "adopting", stack } });
});

test.for([
  ["a snapshot", { id: "a".repeat(64), time: 1 }, true],
  ["no snapshot", null, false],
  ["an ID that is an option", { id: "--all", time: 1 }, false],
  ["an invalid time", { id: "a".repeat(64), time: 9e15 }, false],
] as const)("a backup that reports %s counts or not", ([, snapshot, isCounted]) => {
  const backup = {
    schedule: "off",
    job: { id: "job", kind: "backup" },
    last: null,
  } as VolumeBackup;
  const rows = createVolumeRows({ volume: { backup } }).view();
  const result = { error: null, warning: null, snapshot };
  const report = { kind: "backup", volumeId: "v", jobId: "job", result } as AssignmentReport;
  expect(storeReport(report, "n1", rows, instant(1))).toMatchObject({
    row: { backup: { job: null, last: isCounted ? { snapshot } : null } },
  });
});

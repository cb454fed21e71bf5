import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { aService, aStatus, aTask } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import type { VolumeBackup } from "../model/volume-backup.ts";
import { resetEmptyVolume } from "./empty-volumes.ts";
import { requireVolume } from "./lookup.ts";
import { follow, spec } from "./testing/volume-cluster.ts";
import { testVolumeMount } from "./testing/volume-fixture.ts";
import { createVolumeRows, insertVolume } from "./testing/volume-rows.ts";

interface Case {
  readonly volume?: Partial<ManagedVolume>;
  readonly nodeState?: "ready" | "down";
  readonly taskState?: "pending" | "running";
  readonly otherMounts?: readonly string[];
}

test.for<[string, Case, boolean]>([
  ["its node is down", {}, true],
  ["it is missing", { nodeState: "ready", volume: { state: "missing" } }, true],
  ["its node is ready", { nodeState: "ready" }, false],
  ["it has files", { volume: { isEmpty: undefined } }, false],
  ["a user has declared it", { volume: { name: "shop_db" } }, false],
  ["it is pinned", { volume: { labels: { "shoal.volume": "pinned" } } }, false],
  ["it has a backup", { volume: { backup: { last: {} } as VolumeBackup } }, false],
  ["no task waits", { taskState: "running" }, false],
  ["the task has other data there", { otherMounts: ["shop_data"] }, false],
])("an image's empty volume may be given up or not if %s", ([, given, isReset]) => {
  const { nodeState = "down", taskState = "pending", otherMounts = [] } = given;
  const volume = {
    name: "shop_image-volume.db-1",
    labels: follow,
    isEmpty: true,
    ...given.volume,
  } as const;
  const wanted = spec([volume.name, ...otherMounts].map((name) => testVolumeMount(name, follow)));
  const task = aTask("t", {
    serviceId: "s",
    spec: wanted.task,
    status: aStatus({ state: taskState }),
  });
  const others = [
    insertRow("services", aService("s", { spec: wanted })),
    insertVolume({ id: "data", name: "shop_data" }),
  ];
  const view = createVolumeRows({ volume, nodes: { n1: { state: nodeState } }, others }).view();
  const action = resetEmptyVolume(
    requireVolume(view, volume.name),
    [task],
    view,
    createTestRandom(1),
  );
  const copies = [{ role: "replaced", nodeId: "n1", copyId: "valid" }];
  if (isReset) expect(action).toMatchObject({ row: { state: "unplaced", copies } });
  else expect(action).toBeNull();
});

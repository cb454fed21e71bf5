import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { instant } from "../../../model/testing/rows.ts";
import { testCopy } from "../../volumes/control/testing/volume-fixture.ts";
import {
  createVolumeRows,
  insertVolume,
  moveToN2,
} from "../../volumes/control/testing/volume-rows.ts";
import type { RestorePlan } from "../model/plan.ts";
import { rebuildSwarm } from "./rebuild.ts";

test("in a restored swarm, only a volume that never had data starts empty", () => {
  const unplaced = { state: "unplaced", nodeId: null } as const;
  const store = createVolumeRows({
    volume: { transfer: moveToN2, copies: [testCopy("standby", "n2", "spare")] },
    others: [
      insertVolume({ id: "kept", name: "kept", keptFrom: { name: "shop_db", at: instant(1) } }),
      insertVolume({ id: "unused", name: "unused", ...unplaced }),
      insertVolume({ id: "later", name: "backed-up-later", ...unplaced }),
    ],
  });
  const plan = { state: { id: "a", time: 1 }, images: [], volumes: [{ name: "backed-up-later" }] };
  const groups = rebuildSwarm(
    store.view(),
    plan as unknown as RestorePlan,
    "",
    instant(2),
    createTestRandom(1),
  );
  store.apply(2, { proposalId: "p", at: instant(2), groups });
  const volumes = [...store.view().table("volumes").all()];
  expect(Object.fromEntries(volumes.map(({ name, state }) => [name, state]))).toEqual({
    shop_db: "missing",
    unused: "unplaced",
    "backed-up-later": "missing",
  });
  for (const volume of volumes)
    expect(volume).toMatchObject({ nodeId: null, transfer: null, copies: [] });
});

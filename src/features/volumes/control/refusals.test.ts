/** The operations that are refused because they would leave a volume without its data. */
import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { aService, instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { spec } from "./testing/volume-cluster.ts";
import { testCopy, testVolumeMount } from "./testing/volume-fixture.ts";
import { createVolumeRows, insertVolume } from "./testing/volume-rows.ts";
import { adoptKeptCopy, forgetVolume, moveVolume, promoteStandby } from "./volumes.ts";

const random = createTestRandom(1);

test("a volume is neither moved from nor promoted on a node that is down", () => {
  const view = createVolumeRows({
    volume: { copies: [testCopy("standby", "n2", "spare")] },
    nodes: { n1: { state: "down" }, n2: { state: "down" } },
  }).view();
  expect(() => moveVolume(view, "shop_db", "n3", instant(1), random)).toThrow("which is down");
  expect(() => promoteStandby(view, "shop_db", random)).toThrow("on n2, which is not ready");
});

test("a kept copy is not forgotten, nor taken from a service that mounts it", () => {
  const keptFrom = { name: "shop_db", at: instant(1) };
  const others = [
    insertVolume({ id: "kept", name: "kept", copyId: "old", keptFrom }),
    insertRow("services", aService("s", { spec: spec([testVolumeMount("kept", {})]) })),
  ];
  const view = createVolumeRows({ others }).view();
  expect(() => forgetVolume(view, "kept", random, true)).toThrow("it is a kept copy");
  expect(() => adoptKeptCopy(view, "shop_db", "kept")).toThrow("service db mounts kept");
});

import { expect, test } from "vitest";
import { createClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import { testServiceSpec } from "../../../manager/testing/rows.ts";
import { scrub } from "./scrub.ts";

test.each([
  [
    "service shop_backend: no module backend",
    "backend",
    "service shop_backend: no module [hidden]",
  ],
  ["task shop_backend.1.abc has failed", "backend", "task shop_backend.1.abc has failed"],
  [
    "service postgres: bad password postgres",
    "postgres",
    "service postgres: bad password [hidden]",
  ],
  ["service hunter22 is unknown", "hunter22", "service [hidden] is unknown"],
  ["key_hunter22 is invalid", "hunter22", "key_[hidden] is invalid"],
  ["shop_backend_key is invalid", "backend", "shop_[hidden]_key is invalid"],
  ["cannot reach shop_backend/t0ken", "shop_backend/t0ken", "cannot reach [hidden]"],
])("in %j, the value %j is hidden only outside the names of objects", (text, value, expected) => {
  const world = createClusterFixture([]);
  for (const name of ["shop_backend", "postgres"]) {
    world.createService(name, testServiceSpec({ name }));
  }
  expect(scrub(text, [value], world.store.view())).toBe(expected);
});

/** Checks that creating or updating a service is rejected if it would cause a dependency cycle. */
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { instant } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { createTestRandom } from "../testing/random.ts";
import { testCluster, testServiceSpec } from "../testing/rows.ts";
import { createService, updateService } from "./services.ts";

test("a dependency cycle is rejected", () => {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const random = createTestRandom();
  proposer.commit([insertRow("clusters", testCluster())]);
  const specOf = (name: string, dependency: string): ServiceSpec =>
    testServiceSpec({
      name: `shop_${name}`,
      labels: { "com.docker.stack.namespace": "shop", "shoal.depends_on": dependency },
    });
  const create = (spec: ServiceSpec) => createService(store.view(), spec, random, instant(1));
  proposer.commit(create(specOf("web", "db")).group);
  expect(() => create(specOf("db", "web:healthy"))).toThrow(
    "services cannot wait for each other: shop_db -> shop_web -> shop_db",
  );
  proposer.commit(create(specOf("db", "")).group);
  const [db] = store.view().table("services").by("name", "shop_db");
  if (db === undefined) throw new Error("no service db");
  expect(() =>
    updateService(store.view(), db.id, db.meta.version, specOf("db", "web"), instant(2)),
  ).toThrow("cannot wait for each other");
});

// Checks that a service keeps its registry credentials until new ones are provided, and that
// changing them replaces no task.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { aTask, instant } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { isDirty } from "../common/dirty.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { createTestRandom } from "../testing/random.ts";
import { testCluster, testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { createService, updateService } from "./services.ts";

const withAuth = (registryAuth: string | null, image = "a") => {
  const { container } = testTaskSpec();
  return testServiceSpec({
    task: testTaskSpec({ container: { ...container, image, registryAuth } }),
  });
};

test("credentials are kept or taken from the previous spec, and new ones replace no task", () => {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  proposer.commit([insertRow("clusters", testCluster())]);
  proposer.commit(
    createService(store.view(), withAuth("one"), createTestRandom(), instant(0)).group,
  );
  const service = () => {
    const [found] = store.view().table("services").all();
    if (found === undefined) throw new Error("no service");
    return found;
  };
  const update = (auth: string | null, image: string, from?: "spec" | "previous-spec") => {
    const { version } = service().meta;
    proposer.commit(
      updateService(store.view(), "web", version, withAuth(auth, image), instant(0), from).group,
    );
    return service().spec.task.container.registryAuth;
  };
  const task = aTask("t", { serviceId: service().id, spec: service().spec.task, specVersion: 1 });
  expect(update("two", "a")).toBe("two");
  expect(isDirty(task, service(), store.view())).toBe(false);
  expect(update(null, "b")).toBe("two");
  expect(isDirty(task, service(), store.view())).toBe(true);
  expect(update("three", "b")).toBe("three");
  expect(update(null, "b", "previous-spec")).toBe("two");
});

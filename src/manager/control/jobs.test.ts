// Checks which service updates start a new run of a job.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { instant } from "../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { lookUp } from "../common/lookup.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { createTestRandom } from "../testing/random.ts";
import { testCluster, testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { createService, rollBackService, updateService } from "./services.ts";

const specOf = (forceUpdate: number, labels: ServiceSpec["labels"]): ServiceSpec =>
  testServiceSpec({
    name: "job",
    labels,
    mode: { kind: "global-job" },
    task: testTaskSpec({ forceUpdate }),
  });

/** Creates, updates, force-updates and rolls back a job, at one-second intervals. */
function runJobLifecycle(labels: ServiceSpec["labels"]): readonly Service[] {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const seen: Service[] = [];
  const job = (): Service => {
    const [found] = store.view().table("services").all();
    if (found === undefined) throw new Error("no job");
    return found;
  };
  const update = (spec: ServiceSpec, at: number) =>
    updateService(store.view(), "job", job().meta.version, spec, instant(at));
  const steps = [
    () => createService(store.view(), specOf(0, labels), createTestRandom(), instant(1_000)),
    () => update(specOf(0, { ...labels, more: "x" }), 2_000),
    () => update(specOf(1, labels), 3_000),
    () => rollBackService(store.view(), "job", job().meta.version, instant(4_000)),
  ];
  proposer.commit([insertRow("clusters", testCluster())]);
  for (const step of steps) {
    proposer.commit(step().group);
    seen.push(job());
  }
  return seen;
}

test("every update but a rollback starts a new run, and never a rolling update that could be paused", () => {
  const seen = runJobLifecycle({});
  expect(seen.map(({ job }) => job)).toEqual([
    { iteration: 0, startedAt: 1_000 },
    { iteration: 1, startedAt: 2_000 },
    { iteration: 2, startedAt: 3_000 },
    { iteration: 2, startedAt: 3_000, restoredAt: 4_000 },
  ]);
  expect(seen.every(({ updateStatus }) => updateStatus === null)).toBe(true);
});

test("a scheduled job waits for its scheduled time unless it is forced", () => {
  expect(runJobLifecycle({ "shoal.schedule": "0 0 * * *" }).map(({ job }) => job)).toEqual([
    { iteration: 0, startedAt: null, scheduledAt: 1_000 },
    { iteration: 0, startedAt: null, scheduledAt: 2_000 },
    { iteration: 1, startedAt: 3_000, scheduledAt: 3_000 },
    { iteration: 1, startedAt: 3_000, scheduledAt: 4_000 },
  ]);
});

test("a schedule that never comes is refused, unless the job already has it", () => {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const never = specOf(0, { "shoal.schedule": "0 0 30 2 *" });
  const create = (spec: ServiceSpec) =>
    createService(store.view(), spec, createTestRandom(), instant(0));
  proposer.commit([insertRow("clusters", testCluster())]);
  expect(() => create(never)).toThrow("shoal.schedule=0 0 30 2 *: this date never occurs");
  expect(() => create(testServiceSpec({ labels: { "shoal.job.timeout": "1m" } }))).toThrow(
    "jobs only",
  );
  const { id, group } = create(specOf(0, {}));
  const read = () => lookUp(store.view(), "services", id);
  proposer.commit(group);
  proposer.commit([updateRow("services", read(), { spec: never })]);
  const forced = { ...never, task: testTaskSpec({ forceUpdate: 1 }) };
  proposer.commit(updateService(store.view(), id, read().meta.version, forced, instant(1)).group);
  expect(read().job).toMatchObject({ iteration: 1 });
});

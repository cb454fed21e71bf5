import { expect, test } from "vitest";
import { getText } from "../../../../lib/advice.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import { lookUp } from "../../../../manager/common/lookup.ts";
import { createFile, updateFile } from "../../../../manager/control/secrets.ts";
import { specWarnings } from "../../../../manager/spec-warnings.ts";
import { createTestClock } from "../../../../manager/testing/clock.ts";
import { createTestProposer } from "../../../../manager/testing/proposer.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { aMount, aServiceSpec } from "../../../../model/testing/rows.ts";
import { insertRow } from "../../../../store/actions.ts";
import { createStore } from "../../../../store/store.ts";
import { controlFeatures } from "../../../control-features.ts";
import { newManagedVolume } from "../../model/managed-volume.ts";
import { volumesFeature } from "../feature.ts";
import { requireVolume } from "../lookup.ts";
import { backupNotices } from "./status.ts";

const random = createTestRandom(1);
const now = 0 as InstantMs;
const commented = "hunter2   # keep a copy";

function aSecret(password: string, name = "offsite") {
  const data = btoa(`RESTIC_REPOSITORY=/a\nRESTIC_PASSWORD=${password}\n`);
  return { name, labels: { "shoal.renew": "auto" }, data, templating: null };
}

/** Stores an ambiguous secret, as an earlier release did, and a volume that uses it. */
function setUp() {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const labels = { "shoal.backup": "offsite" };
  const location = { state: "ready", nodeId: "n1", nodeName: "n1", copyId: "c" } as const;
  proposer.commit([
    insertRow("secrets", { id: "s1", spec: aSecret(commented) }),
    insertRow("volumes", newManagedVolume({ id: "db", name: "db", labels, ...location })),
  ]);
  return {
    view: () => store.view(),
    create: (password: string) => () =>
      createFile(store.view(), "secrets", aSecret(password, "new"), random),
    update(password: string) {
      const view = store.view();
      const { version } = lookUp(view, "secrets", "offsite").meta;
      const spec = aSecret(password);
      proposer.commit(updateFile(view, "secrets", "offsite", version, spec, random, now).group);
    },
  };
}

test("new content that a shell reads differently is refused without its value", () => {
  const { create, update } = setUp();
  expect(create(commented)).toThrow(/line 2 .* single quotes/);
  expect(create(commented)).not.toThrow("hunter2");
  expect(() => update("two words")).toThrow("line 2");
  expect(create("'hunter2'   # keep a copy")).not.toThrow();
});

test("a file for another program is stored as it is", () => {
  expect(setUp().create("$(cat /run/password)\nB2_ACCOUNT_ID=a")).not.toThrow();
});

test("a stored secret can be deployed again, and causes warnings until it has quotes", () => {
  const { view, update } = setUp();
  const listWarnings = () => [
    ...backupNotices(requireVolume(view(), "db"), view()).map(getText),
    ...(volumesFeature.verdicts?.warnAboutSwarm?.(view(), now) ?? []),
  ];
  update(commented);
  const warning = expect.stringMatching(/secret offsite, .* line 2 .* including any comment/);
  expect(listWarnings()).toEqual([warning, warning]);
  expect(listWarnings().join()).not.toContain("hunter2");
  update(`'${commented}'`);
  expect(listWarnings()).toEqual([]);
});

test.for<[string, string[]]>([
  ["1y", [expect.stringContaining("1 in total; write 365d to keep one of each day, or 1,1y")]],
  ["6m", [expect.stringContaining("one snapshot of each month")]],
  ["1,1y", []],
  ["365d", []],
  ["7d,4w,6m", []],
])("the warnings about the retention %s", ([keep, expected]) => {
  const labels = { "shoal.backup": "offsite", "shoal.backup.keep": keep };
  const volume = { noCopy: false, labels, driver: null, subpath: "" };
  const mounts = [aMount({ kind: "volume", source: "db", target: "/data", volume })];
  const spec = aServiceSpec("db");
  const task = { ...spec.task, container: { ...spec.task.container, mounts } };
  expect(specWarnings(setUp().view(), { ...spec, task })).toEqual(expected);
});

// Checks that the new content of a config reaches the services that use it, and that a rollback
// restores the old content.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { after, type InstantMs } from "../../lib/clock.ts";
import type { SecretSpec } from "../../model/secret.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { instant } from "../../model/testing/rows.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup } from "../../store/types.ts";
import { createTestRandom } from "../testing/random.ts";
import { testServiceSpec, testTaskSpec } from "../testing/rows.ts";
import { restoreSpec } from "./restored-spec.ts";
import { createFile, updateFile } from "./secrets.ts";
import { createService, rollBackService, updateService } from "./services.ts";

const aSpec = (text: string, labels: SecretSpec["labels"] = { "shoal.renew": "auto" }) => ({
  name: "site",
  labels,
  templating: null,
  data: Buffer.from(text).toString("base64"),
});

/** Creates a service that uses the config `site`, whose content is "one". */
function setUp() {
  const store = createStore(controlFeatures);
  const random = createTestRandom();
  const write = (group: ActionGroup, at: InstantMs = instant(0)) => {
    const body = { proposalId: "p", at, groups: [group] };
    expect(store.apply(store.view().index + 1, body).results).toEqual([{ ok: true }]);
  };
  const { id, group } = createFile(store.view(), "configs", aSpec("one"), random);
  write(group);
  const service = () => [...store.view().table("services").all()][0] ?? expect.fail("no service");
  const specWith = (configId: string, changed: Partial<ServiceSpec> = {}): ServiceSpec => {
    const task = testTaskSpec();
    const file = { name: "/site", uid: "0", gid: "0", mode: 0o444 };
    const configs = [{ id: configId, name: "site", file }];
    return testServiceSpec({
      task: { ...task, container: { ...task.container, configs } },
      ...changed,
    });
  };
  write(createService(store.view(), specWith(id), random, instant(0)).group);
  const renew = (text: string, at = instant(0)) => {
    const [row] = store.view().table("configs").by("name", "site");
    const version = row?.meta.version ?? 0;
    write(updateFile(store.view(), "configs", "site", version, aSpec(text), random, at).group, at);
  };
  /** Returns the config content that the service uses. */
  const content = () => {
    const [used] = service().spec.task.container.configs;
    const row = store
      .view()
      .table("configs")
      .get(used?.id ?? "");
    expect(used?.name).toBe(row?.spec.name);
    return Buffer.from(row?.spec.data ?? "", "base64").toString();
  };
  const rollBack = () => {
    const { id: serviceId, meta } = service();
    write(rollBackService(store.view(), serviceId, meta.version, instant(0)).group);
  };
  return { store, random, write, service, specWith, renew, content, rollBack };
}

test("a service gets the new content, rolls back to the old content, and gets the next renewal", () => {
  const { store, service, renew, content, rollBack } = setUp();
  const before = service().specVersion;
  renew("two");
  expect(content()).toBe("two");
  expect(service().specVersion).toBeGreaterThan(before);
  rollBack();
  expect(content()).toBe("one");
  renew("three");
  expect(content()).toBe("three");
  rollBack();
  expect(content()).toBe("one");
  expect(store.view().table("configs").size).toBe(3);
});

test("old content is deleted when no rollback can reach it", () => {
  const { store, renew } = setUp();
  for (const text of ["two", "three", "four", "five"]) renew(text);
  const names = [...store.view().table("configs").all()].map(({ spec }) => spec.name);
  expect(names.map((name) => name.replace(/\..*/, ".ID")).sort()).toEqual(["site", "site.ID"]);
});

test.each([
  ["a second", "one", 1_000],
  ["an hour", "two", 3_600_000],
])("rolling back an update made %s later restores content %s", (_when, text, laterMs) => {
  const { store, write, service, specWith, renew, content, rollBack } = setUp();
  renew("two");
  const { id, meta, spec } = service();
  const configId = spec.task.container.configs[0]?.id ?? "";
  const next = specWith(configId, { labels: { image: "2" } });
  const at = after(instant(0), laterMs);
  write(updateService(store.view(), id, meta.version, next, at).group, at);
  rollBack();
  expect(content()).toBe(text);
  expect(service().spec.labels).toEqual({});
});

test("without the label the content cannot change, and the error names the label", () => {
  const { store, random } = setUp();
  const [row] = store.view().table("configs").by("name", "site");
  const version = row?.meta.version ?? 0;
  expect(() =>
    updateFile(store.view(), "configs", "site", version, aSpec("two", {}), random, instant(0)),
  ).toThrow("only updates to Labels are allowed; with the label shoal.renew=auto");
});

test("both kinds of rollback use the current name of a config that only the previous spec has", () => {
  const { store, write, service, renew, content, rollBack } = setUp();
  const { id, meta, spec } = service();
  write(updateService(store.view(), id, meta.version, testServiceSpec(), instant(0)).group);
  renew("two");
  const [restored] = restoreSpec(store.view(), service(), spec, instant(0), "leader").changes.spec
    .task.container.configs;
  const row = store
    .view()
    .table("configs")
    .get(restored?.id ?? "");
  expect(restored?.name).toBe(row?.spec.name);
  rollBack();
  expect(content()).toBe("one");
});

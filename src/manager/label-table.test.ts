// Checks that the control plane does for each label what its declaration says.
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { currentLevel, featureLevels } from "../model/feature-level.ts";
import { withTaskLabelsOf } from "../model/label-effects.ts";
import { allLabels, type LabelDefinition } from "../model/labels.ts";
import type { ServiceSpec } from "../model/service.ts";
import type { Labels } from "../model/stored.ts";
import * as rows from "../model/testing/rows.ts";
import { findRequiredFeature } from "../scheduler/required-feature.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { View } from "../store/types.ts";
import { isDirty } from "./common/dirty.ts";
import { checkServiceLabels } from "./control/service-labels.ts";
import { serviceLabelWarnings } from "./label-warnings.ts";

/** The name that the label had at its own feature level. */
const firstName = ({ key, renamed }: LabelDefinition) => renamed?.from ?? key;

/** Returns the label with the first of its documented values that differs from its default. */
function sample(definition: LabelDefinition): Labels {
  const { parser, fallback, values, taskPart } = definition;
  const key = firstName(definition);
  const examples = [...values.matchAll(/`(.*?)`/g)].map(([, text = ""]) => text);
  const value = examples.find(
    (text) =>
      parser.parse(text) !== fallback && taskPart?.(parser.parse(text), { [key]: text }) !== null,
  );
  expect(value, `a value for ${key}`).toBeDefined();
  return { [key]: value ?? "" };
}

function specWith(definition: LabelDefinition, labels = sample(definition)): ServiceSpec {
  if (definition.targets.includes("service")) return rows.aServiceSpec("web", { labels });
  const volume = { labels, noCopy: false, subpath: "", driver: null };
  return withMount(rows.aMount({ kind: "volume", source: "data", volume }));
}

function withMount(mount: ReturnType<typeof rows.aMount>): ServiceSpec {
  const task = rows.aTaskSpec();
  const container = { ...task.container, mounts: [mount] };
  return rows.aServiceSpec("web", { task: { ...task, container } });
}

function swarmAt(featureLevel: number): View {
  const store = createStore(controlFeatures);
  const description = rows.aDescription({ hostname: "old", featureLevel });
  const node = rows.aNode("m", { manager: { raftId: "1", address: "" }, description });
  store.apply(1, { proposalId: "p", at: rows.instant(0), groups: [[insertRow("nodes", node)]] });
  return store.view();
}

function replacesTask(before: ServiceSpec, after: ServiceSpec): boolean {
  const task = rows.aTask("t", { spec: before.task, serviceLabels: before.labels, specVersion: 1 });
  return isDirty(task, rows.aService("s", { spec: after, specVersion: 2 }), swarmAt(currentLevel));
}

const labels = allLabels.filter(
  ({ targets, isInternal }) =>
    isInternal !== true && (targets.includes("service") || targets.includes("volume")),
);

test.each(labels)("$key follows its declaration", (definition) => {
  const { change, level, nodeLevel, withOlderManager } = definition;
  const key = firstName(definition);
  const [without, spec] = [specWith(definition, {}), specWith(definition)];
  expect(replacesTask(without, spec)).toBe(change === "replaces-task");
  expect(replacesTask(spec, without)).toBe(change === "replaces-task");
  expect(key in withTaskLabelsOf({}, sample(definition))).toBe(change === "live");

  const feature = findRequiredFeature({ serviceLabels: spec.labels, spec: spec.task });
  expect(feature?.level ?? null).toBe(nodeLevel);

  checkServiceLabels(swarmAt(level), spec, null);
  expect(serviceLabelWarnings(swarmAt(level), spec)).toEqual([]);
  const older = swarmAt(level - 1);
  if (withOlderManager === "refused") {
    expect(() => checkServiceLabels(older, spec, null)).toThrow(`not support the label ${key};`);
  } else {
    checkServiceLabels(older, spec, null);
    expect(serviceLabelWarnings(older, spec)).toEqual([expect.stringContaining("manager old")]);
  }
});

test("the released labels that replace tasks stay the same, so that an upgrade replaces none", () => {
  const released = labels.filter(({ level }) => level <= featureLevels.housekeeping);
  expect(released.flatMap(({ key, change }) => (change === "replaces-task" ? key : []))).toEqual(
    ["api", "exclusive", "health", "ready", "ready.interval", "secret-env"].map(
      (x) => `shoal.${x}`,
    ),
  );
  const waiting = rows.aServiceSpec("web", { labels: { "shoal.exclusive": "wait" } });
  expect(replacesTask(rows.aServiceSpec("web"), waiting)).toBe(false);
});

test("a switch value that a manager does not know causes a warning", () => {
  const spec = rows.aServiceSpec("web", { labels: { "shoal.rebalance": "true" } });
  expect(serviceLabelWarnings(swarmAt(featureLevels.teams), spec)).toEqual([]);
  expect(serviceLabelWarnings(swarmAt(featureLevels.housekeeping), spec)).toHaveLength(1);
});

test.each([
  ["json-file", {}, null],
  ["none", {}, null],
  ["local", {}, featureLevels.secrets],
  ["journald", {}, featureLevels.liveMtu],
  ["gelf", {}, featureLevels.delivery],
  ["fluentd", { "fluentd-read-timeout": "1s" }, featureLevels.teams],
  ["local", { labels: "app" }, featureLevels.teams],
  ["", { "syslog-address": "udp://192.0.2.1" }, featureLevels.delivery],
])("the log driver %j with %j needs the level %s", (name, options, level) => {
  const task = rows.aTaskSpec({ logDriver: { name, options } });
  expect(findRequiredFeature({ serviceLabels: {}, spec: task })?.level ?? null).toBe(level);
  const check = (at: number) =>
    checkServiceLabels(swarmAt(at), rows.aServiceSpec("web", { task }), null);
  check(level ?? featureLevels.initial);
  if (level !== null) expect(() => check(level - 1)).toThrow("manager old runs an earlier release");
});

import { expect, test } from "vitest";
import { labelWarnings } from "./label-warnings.ts";
import { allLabels, labelText, readLabel, shoalLabels, validateLabelValues } from "./labels.ts";

test("every documented value of a label is valid", () => {
  for (const { key, parser, values } of allLabels) {
    for (const [, value = ""] of values.matchAll(/`(.*?)`/g)) {
      expect(parser.parse(value), `${key}=${value}`).toBeDefined();
    }
  }
});

test("no two labels share a spelling", () => {
  const spellings = allLabels.flatMap((definition) => definition.spellings);
  expect([...new Set(spellings)]).toEqual(spellings);
});

test.each([
  [{}, null],
  [{ "shoal.restart.delay_max": "2s" }, 2_000],
  [{ "shoal.restart.delay-max": "2s" }, 2_000],
  [{ "shoal.restart.delay-max": "2s", "shoal.restart.delay_max": "3s" }, 3_000],
  [{ "shoal.restart.max-delay": "2s" }, 2_000],
  [{ "shoal.restart.max_delay": "2s" }, 2_000],
  [{ "shoal.restart.max-delay": "2s", "shoal.restart.delay-max": "3s" }, 3_000],
  [{ "shoal.restart.delay_max": "soon" }, null],
])("%j is read as %s", (labels, value) => {
  expect(readLabel(shoalLabels.restartMaxDelay, labels)).toBe(value);
});

test.each([
  ["service", "shoal.schedule.overlap", "x", "expected skip or replace"],
  ["service", "shoal.schedule.missed", "x", "expected run or skip"],
  ["service", "shoal.anti_affinity", "a b", "expected a comma-separated list of service names"],
  ["service", "shoal.priority", "1001", "expected an integer from -1000 to 1000"],
  ["swarm", "shoal.rebalance", "yes", "expected auto or off"],
  ["config", "shoal.renew", "yes", "expected auto or off"],
] as const)("the %s label %s=%s is rejected", (target, key, value, reason) => {
  expect(() => validateLabelValues(target, { [key]: value })).toThrow(
    `invalid label ${key}=${value}: ${reason}`,
  );
  expect(() => validateLabelValues("node", { [key]: value })).not.toThrow();
});

test.each([
  ["service", "shoal.stickey", 'the most similar label is "shoal.placement.sticky"'],
  ["service", "shoal.antiaffinity", '"shoal.anti-affinity"'],
  ["service", "shoal.sleep", '"shoal.sleep.after"'],
  ["service", "shoal.shedule", '"shoal.schedule"'],
  ["service", "Shoal.Priority", '"shoal.priority"'],
  ["service", "shoal.restart", '"shoal.restart.max-delay"'],
  ["volume", "shoal.volumes", '"shoal.volume"'],
  ["volume", "shoal.volum", '"shoal.volume"'],
  ["service", "shoal.renew", "set it on a secret or a config"],
  ["container", "shoal.sticky", "deploy.labels in a stack file"],
  ["container", "shoal.stiky", '"shoal.placement.sticky" on a service'],
  ["node", "shoal.rebalance", "set it on a service or the swarm"],
  ["service", "shoal_http_auth", 'similar label is "shoal.http.auth"'],
  ["service", "shaol.http.allow", 'similar label is "shoal.http.allow"'],
  ["service", " shoal.priority", 'similar label is "shoal.priority"'],
  ["service", "shoal.auth", 'similar label is "shoal.http.auth"'],
  ["service", "shoal.http.password", 'similar label is "shoal.http.auth"'],
  ["service", "shoal.http.whitelist", 'similar label is "shoal.http.allow"'],
  ["service", "shoal.http.allow-from", 'similar label is "shoal.http.allow"'],
  ["service", "soal.canary", 'similar label is "shoal.canary"'],
  ["network", "shoal.\u001b[31m", '"shoal.?[31m"'],
] as const)("the %s label %j causes a warning", (target, key, text) => {
  expect(labelWarnings(target, { [key]: "x" })).toEqual([expect.stringContaining(text)]);
});

test.each([
  ["service", { "shoal.depends-on": "db", "shoal.publish.80": "keep", "shoaling.x": "", a: "" }],
  ["service", { "shoal.depends-on": "db", "shoal.depends_on": "db" }],
  ["container", { "shoal.build": "" }],
  ["service", { "shop.http.auth": "", "traefik.http.auth": "", "shoal-team": "", shoal: "" }],
] as const)("the %s labels %j cause no warning", (target, labels) => {
  expect(labelWarnings(target, labels)).toEqual([]);
});

test("only the first unknown keys of another prefix are compared with the known ones", () => {
  const keys = Array.from({ length: 1_000 }, (_, n) => [`shoal_${"x".repeat(20)}${n}`, ""]);
  expect(labelWarnings("service", { ...Object.fromEntries(keys), shoal_canary: "" })).toEqual([]);
});

test("an overridden spelling causes a warning", () => {
  expect(labelWarnings("service", { "shoal.depends-on": "a", "shoal.depends_on": "b" })).toEqual([
    'service label "shoal.depends-on" has no effect: "shoal.depends_on" overrides it',
  ]);
});

test("the number and the length of warnings are limited", () => {
  const keys = Array.from({ length: 1_000 }, (_, n) => [`shoal.${"x".repeat(1_000)}${n}`, ""]);
  const warnings = labelWarnings("service", Object.fromEntries(keys));
  expect(warnings).toHaveLength(21);
  expect(warnings.join().length).toBeLessThan(5_000);
});

test.each([
  [shoalLabels.sticky, true, false],
  [shoalLabels.rebalance, "auto", "off"],
  [shoalLabels.renew, "auto", "off"],
])("the switch $0.key accepts the values of every switch", ({ parser }, on, off) => {
  const values = ["true", "on", "auto", "false", "off", "", "maybe"].map((x) => parser.parse(x));
  expect(values).toEqual([on, on, on, off, off, undefined, undefined]);
});

test("a backup schedule of false means off", () => {
  expect(readLabel(shoalLabels.backupSchedule, { "shoal.backup.schedule": "false" })).toBe("off");
});

test("a key with any other separators is accepted, or answered with the label that was meant", () => {
  for (const definition of allLabels.filter(({ isInternal }) => isInternal !== true)) {
    const [first, ...words] = definition.key.slice("shoal.".length).split(/[-_.]/);
    const keys = words.reduce(
      (starts, word) => starts.flatMap((start) => ["-", "_", ".", ""].map((x) => start + x + word)),
      [`shoal.${first}`],
    );
    for (const key of keys) {
      const isAccepted = labelText(definition, { [key]: "x" }) === "x";
      expect(labelWarnings(definition.targets[0] ?? "service", { [key]: "x" }), key).toEqual(
        isAccepted ? [] : [expect.stringContaining(`similar label is "${definition.key}"`)],
      );
    }
  }
});

/** After a change of the rules, `npx vitest run src/features/alerts/model/rules -u` rewrites rules.yml. */

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { stringify } from "yaml";
import { getText } from "../../../lib/advice.ts";
import { type AlertRule, alertRules, fillName, prometheusOnlyRules } from "./rules.ts";

function toPrometheusRule([alert, rule]: [string, AlertRule]) {
  const fill = (text: string) => fillName(text, `{{ $labels.${rule.nameLabel} }}`);
  // The managers have already waited for an alert that Prometheus only repeats.
  const waits = rule.delayMs > 0 && !rule.expression.startsWith("shoal_alert_firing");
  return {
    alert,
    expr: rule.expression,
    ...(waits && { for: `${rule.delayMs / 60_000}m` }),
    labels: { severity: rule.severity },
    annotations: {
      summary: fill(rule.summary),
      description: fill(getText(rule.advise("_name_")).replaceAll("_name_", () => "$name")),
    },
  };
}

test("the shipped Prometheus rules are those of the list", async () => {
  const rules = Object.entries({ ...alertRules, ...prometheusOnlyRules }).map(toPrometheusRule);
  const header =
    "# Alerts for a Shoal swarm. Load this file with rule_files in prometheus.yml.\n# It is generated from src/features/alerts/model/rules.ts.\n";
  const text = header + stringify({ groups: [{ name: "shoal", rules }] }, { lineWidth: 0 });
  await expect(text).toMatchFileSnapshot("../../../../package/prometheus/rules.yml");
});

test("the manual states the time and the severity of every rule", () => {
  const manual = readFileSync("docs/reference/alerts.md", "utf8");
  const rows = [...manual.matchAll(/^\| `([A-Z]\w+)` \|.*\| ?(\d+ min)? \| (\w+) \|$/gm)];
  expect(
    Object.fromEntries(rows.map(([, name, time = "0 min", level]) => [name, [time, level]])),
  ).toEqual(
    Object.fromEntries(
      Object.entries(alertRules).map(([name, rule]) => [
        name,
        [`${rule.delayMs / 60_000} min`, rule.severity],
      ]),
    ),
  );
});

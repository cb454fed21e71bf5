/** The labels that decide when trouble raises an alert. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";

const common = {
  targets: ["swarm"],
  change: "live",
  level: featureLevels.operations,
  withOlderManager: "warning",
  nodeLevel: null,
} as const;

export const alert: LabelDefinition<boolean> = label({
  ...common,
  key: "shoal.alert",
  parser: parse.boolean,
  default: "on",
  targets: ["service"],
  access: "free",
  values: "`on`, `off`",
  effect: "With `off`, the service raises no [alerts](../operate/alerts.md).",
});

export const alertCalm: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.alert.calm",
  parser: parse.durationMs,
  default: null,
  access: "admin",
  flag: "alert-calm",
  values: "a duration, such as `2m`",
  effect:
    "Sets the time without trouble after which an [alert ends](alerts.md#rules). The default is 5 minutes.",
});

export const alertDelay: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.alert.delay",
  parser: parse.durationMs,
  default: null,
  access: "admin",
  flag: "alert-delay",
  values: "a duration, such as `2m`",
  effect:
    "Limits how long trouble must last before it [raises an alert](alerts.md#rules), and how long a message waits for further alerts.",
});
